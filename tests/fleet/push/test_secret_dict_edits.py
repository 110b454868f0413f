"""An edit of a dict of secrets copies no inherited or temporary entry, in `edit` and in the web UI's API."""

import json
import shlex
import sys
from collections.abc import Callable
from pathlib import Path
from shutil import rmtree
from typing import Annotated, Any

import pytest
from pydantic import BaseModel, Field, Secret, SecretStr, create_model
from starlette.testclient import TestClient

from tars_settings import Live, Settings
from tars_settings.mask import MASK
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tars_settings.ui.views.page_state import describe_page
from tests.support.command_line import Person

Edit = Callable[..., str]
SCOPES = pytest.mark.parametrize(
    ("above", "scope"), [("app", "app@berlin"), ("app@berlin", "app@hall"), ("_all", "app")]
)
SECRET: Any = {"secret": True}


class AppSettings(Settings, service="app"):
    api_keys: dict[str, SecretStr] = {}
    tokens: dict[str, dict[str, SecretStr]] = {}


class OpaqueSettings(AppSettings):
    api_keys: dict[str, SecretStr] = Field({}, json_schema_extra=SECRET)
    tokens: dict[str, dict[str, SecretStr]] = Field({}, json_schema_extra=SECRET)


class Login(BaseModel):
    sessions: dict[str, str] = Field({}, json_schema_extra=SECRET)


@pytest.fixture
def live(tars_fleet: InMemoryFleet, request: pytest.FixtureRequest) -> Live[AppSettings]:
    """The worker. `edit` takes the full text of a dict only if its names are secret, and the API always does."""
    uses_editor = getattr(request.node, "callspec", None) and request.node.callspec.params.get("edit") == "edit"
    return tars_fleet.join(OpaqueSettings if uses_editor else AppSettings, instance="hall", groups=["berlin"])


@pytest.fixture(params=["api", "edit"])
def edit(
    request: pytest.FixtureRequest, tars_fleet: InMemoryFleet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Edit:
    """Submits an edited value, and returns the response or the output."""

    def with_api(scope: str, key: str, value: Any, *, is_refused: bool = False, strict: bool = True) -> str:
        client = TestClient(create_app(tars_fleet, lambda _: "ann"))
        response = client.post("/api/push", json={"scope": scope, "texts": {key: json.dumps(value)}, "strict": strict})
        assert response.is_client_error if is_refused else response.is_success, response.text
        return response.text

    def with_editor(scope: str, key: str, value: Any, *, is_refused: bool = False, strict: bool = True) -> str:
        line = f"{key} = {json.dumps(value)}"
        program = f"import sys; print({line!r}, file=open(sys.argv[1], 'a'))"
        monkeypatch.setenv("VISUAL", shlex.join([sys.executable, "-c", program]))
        output = Person("ann", tmp_path).type(
            "edit", scope, "--strict" if strict else "--no-strict", exit_code=int(is_refused)
        )
        if is_refused:
            rmtree(Path(output.splitlines()[-1].removeprefix("Your edits are saved in ")).parent)
        return output

    return with_api if request.param == "api" else with_editor


def reveal(secrets: dict[str, SecretStr]) -> dict[str, str]:
    return {name: secret.get_secret_value() for name, secret in secrets.items()}


@SCOPES
@pytest.mark.parametrize("for_s", [0, 600], ids=["permanent", "temporary"])
def test_an_unchanged_secret_follows_its_next_rotation(
    tars_fleet: InMemoryFleet, live: Live[AppSettings], edit: Edit, above: str, scope: str, for_s: int
) -> None:
    tars_fleet.push(above, {"api_keys.mail": "mail-old", "api_keys.pay": "pay-old"}, for_s=for_s)
    edit(scope, "api_keys", {"mail": "mail-old", "pay": "pay-own"})
    edit(scope, "api_keys", {"mail": "mail-old", "pay": "pay-own", "sms": "sms-own"})
    tars_fleet.push(above, {"api_keys.mail": "mail-new", "api_keys.pay": "pay-new"})
    assert reveal(live.current.api_keys) == {"mail": "mail-new", "pay": "pay-own", "sms": "sms-own"}


def test_a_nested_secret_is_neither_copied_nor_removed(
    tars_fleet: InMemoryFleet, live: Live[AppSettings], edit: Edit
) -> None:
    tars_fleet.push("app", {"tokens": {"eu.1": {"mail": "mail-old", "pay": "pay-old"}}})
    edit("app@berlin", "tokens", {"eu.1": {"pay": "pay-own"}}, is_refused=True)
    edit("app@berlin", "tokens", {"eu.1": {"mail": "mail-old", "pay": "pay-own"}})
    tars_fleet.push("app", {"tokens": {"eu.1": {"mail": "mail-new", "pay": "pay-new"}}})
    assert reveal(live.current.tokens["eu.1"]) == {"mail": "mail-new", "pay": "pay-own"}


@SCOPES
def test_removing_an_inherited_secret_is_refused_without_naming_it(
    tars_fleet: InMemoryFleet, live: Live[AppSettings], edit: Edit, above: str, scope: str
) -> None:
    tars_fleet.push(above, {"api_keys": {"mail": "mail-old", "pay": "pay-old"}})
    output = edit(scope, "api_keys", {"pay": "pay-own"}, is_refused=True)
    assert f"api_keys omits an entry that {scope} inherits" in output
    assert "mail" not in output
    assert reveal(live.current.api_keys) == {"mail": "mail-old", "pay": "pay-old"}


@pytest.mark.parametrize("edit", ["edit"], indirect=True)
def test_deleting_an_override_is_refused_because_the_entry_would_stay(
    tars_fleet: InMemoryFleet, live: Live[AppSettings], edit: Edit
) -> None:
    tars_fleet.push("app", {"api_keys": {"mail": "mail-old", "pay": "pay-old"}})
    tars_fleet.push("app@berlin", {"api_keys.pay": "pay-own"})
    edit("app@berlin", "api_keys", {"mail": "mail-old"}, strict=False, is_refused=True)
    assert reveal(live.current.api_keys) == {"mail": "mail-old", "pay": "pay-own"}


@pytest.mark.parametrize("edit", ["api"], indirect=True)
def test_removing_an_override_restores_the_inherited_secret(
    tars_fleet: InMemoryFleet, live: Live[AppSettings], edit: Edit
) -> None:
    tars_fleet.push("app", {"api_keys": {"mail": "mail-old", "pay": "pay-old"}})
    tars_fleet.push("app@berlin", {"api_keys.pay": "pay-own"})
    edit("app@berlin", "api_keys", {"mail": "mail-old"}, strict=False)  # It erases the group's own secret.
    assert reveal(live.current.api_keys) == {"mail": "mail-old", "pay": "pay-old"}


def test_a_temporary_secret_is_not_made_permanent(
    tars_fleet: InMemoryFleet, live: Live[AppSettings], edit: Edit
) -> None:
    tars_fleet.push("app", {"api_keys": {"mail": "mail-old", "pay": "pay-old"}})
    tars_fleet.push("app", {"api_keys.mail": "mail-brief"}, for_s=600)
    output = edit("app", "api_keys", {"mail": "mail-brief", "pay": "pay-new"}, is_refused=True)
    assert "has a temporary value in app" in output
    assert "mail" not in output
    assert reveal(live.current.api_keys) == {"mail": "mail-brief", "pay": "pay-old"}


def test_a_dotted_key_changes_one_secret(tars_fleet: InMemoryFleet, live: Live[AppSettings], edit: Edit) -> None:
    tars_fleet.push("app", {"api_keys": {"mail": "mail-old", "pay": "pay-old"}})
    edit("app@berlin", "api_keys.pay", 1234)
    assert reveal(live.current.api_keys) == {"mail": "mail-old", "pay": "1234"}


@pytest.mark.usefixtures("live")
def test_the_check_of_an_edit_does_not_confirm_a_guess(tars_fleet: InMemoryFleet) -> None:
    tars_fleet.push("app", {"api_keys.pay": "right"})
    client = TestClient(create_app(tars_fleet, lambda _: "ann", reveal_secrets=False))
    answers = []
    for guess in "right", "wrong":
        request = {"scope": "app@berlin", "key": "api_keys", "text": json.dumps({"pay": guess})}
        answers.append(client.post("/api/check", json=request).raise_for_status().text.replace(guess, ""))
    assert answers[0] == answers[1]


def test_a_user_who_cannot_reveal_secrets_types_only_the_entries_to_override(
    tars_fleet: InMemoryFleet, live: Live[AppSettings]
) -> None:
    tars_fleet.push("app", {"api_keys.mail": "mail-old", "api_keys.pay": "pay-old"})
    client = TestClient(create_app(tars_fleet, lambda _: "ann", reveal_secrets=False))
    text = json.dumps({"pay": "pay-own"})
    assert not client.post("/api/check", json={"scope": "app@berlin", "key": "api_keys", "text": text}).json()["error"]
    assert client.post("/api/push", json={"scope": "app@berlin", "texts": {"api_keys": text}}).is_success
    tars_fleet.push("app", {"api_keys.mail": "mail-new"})
    assert reveal(live.current.api_keys) == {"mail": "mail-new", "pay": "pay-own"}


@pytest.mark.parametrize(
    ("annotation", "value", "is_shown"),
    [
        (dict[str, SecretStr], {"zebra": "x"}, True),
        (dict[str, Secret[int]] | None, {"zebra": 1}, True),
        (dict[str, dict[str, SecretStr]], {"a": {"zebra": "x"}}, True),
        (Annotated[dict[str, SecretStr], Field(json_schema_extra=SECRET)], {"zebra": "x"}, False),
        (Secret[dict[str, SecretStr]], {"zebra": "x"}, False),
        (dict[SecretStr, SecretStr], {"zebra": "x"}, False),
        (dict[str, dict[SecretStr, int]], {"a": {"zebra": 1}}, False),
        (dict[str, Secret[dict[str, str]]], {"a": {"zebra": "x"}}, False),
        (dict[str, Login], {"a": {"sessions": {"zebra": "x"}}}, False),
        (dict[str, SecretStr], {"pg://app:zebra@db/0": "x"}, False),
    ],
)
def test_the_type_says_whether_an_editor_shows_the_names(
    tars_fleet: InMemoryFleet, annotation: Any, value: Any, is_shown: bool
) -> None:
    tars_fleet.join(create_model("App", __base__=AppSettings, table=(annotation, {})))
    tars_fleet.push("app", {"table": value})
    assert ("zebra" in repr(describe_page(tars_fleet, "app"))) == is_shown
    client = TestClient(create_app(tars_fleet, lambda _: "ann"))
    assert "zebra" not in client.get("/api/settings?scope=app").text


@pytest.mark.parametrize(
    ("text", "expected"),
    [({"pay": "new"}, {"pay": "new"}), ({"pay": "new", MASK: MASK}, {"mail": "default", "pay": "new"})],
)
def test_only_a_text_without_a_mask_replaces_the_default(
    tars_fleet: InMemoryFleet, text: dict[str, str], expected: dict[str, str]
) -> None:
    class WithDefault(AppSettings):
        api_keys: dict[str, SecretStr] = {"mail": SecretStr("default")}

    live = tars_fleet.join(WithDefault)
    tars_fleet.push("app", {"api_keys.pay": "old"})
    client = TestClient(create_app(tars_fleet, lambda _: "ann"))
    client.post("/api/push", json={"scope": "app", "texts": {"api_keys": json.dumps(text)}}).raise_for_status()
    assert reveal(live.current.api_keys) == expected
