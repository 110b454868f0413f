"""What counts as a loss, and the warnings of files, the editor and the review. See also `test_mistakes.py`."""

import json
import shlex
import sys

import pytest
from pydantic import BaseModel, SecretStr
from starlette.testclient import TestClient

from tars_settings import PushError, Settings
from tars_settings.ui import create_app
from tests.connection.sites import open_fleet

pytestmark = pytest.mark.in_memory

HOOK = "https://hooks.chat.invalid/services/T01/Own0Token1For2This3Test"
WARNINGS = {
    "erases it": ("api_key", ""),
    "has no field 'prot'": ("routes", [{"prot": 1}]),
}


class Route(BaseModel):
    port: int = 80


class App(Settings, service="app"):
    rate: int = 1
    password: SecretStr = SecretStr("")
    api_key: str | None = ""
    slack_webhook: str = ""
    routes: list[Route] = []


@pytest.fixture(autouse=True)
def live(ann, join, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    live = join("kitchen", App, TARS_SETTINGS_GROUPS="edge")
    ann.type("push", "app", "password=sesame", "api_key=sesame", f"slack_webhook={HOOK}")
    return live


def post(ann, route, values, **options):
    with open_fleet(ann) as fleet, TestClient(create_app(fleet, lambda _: "ann", **options)) as client:
        return client.post(f"/api/{route}", json={"scope": "app", "values": values}).json()


@pytest.mark.parametrize("warning", WARNINGS)
@pytest.mark.parametrize("way", ["apply", "edit", "review", "masked review"])
def test_each_way_to_push_warns_once(ann, tmp_path, monkeypatch, way, warning):
    key, value = WARNINGS[warning]
    if way == "apply":
        (tmp_path / "fleet.json").write_text(json.dumps({"app": {key: value}}))
        output = ann.type("apply", "fleet.json", "--no-strict")
    elif way == "edit":
        line = f"{key} = {value if isinstance(value, str) else json.dumps(value)}"
        editor = f"import pathlib, sys; pathlib.Path(sys.argv[1]).write_text({line!r})"
        monkeypatch.setenv("VISUAL", shlex.join([sys.executable, "-c", editor]))
        output = ann.type("edit", "app", "--no-strict")
    else:
        output = json.dumps(post(ann, "preview", {key: value}, reveal_secrets=way == "review")["caveats"])
    assert output.count(warning) == 1
    assert "sesame" not in output


def test_a_temporary_value_an_unset_and_a_rollback_erase_nothing(ann, live):
    assert "erases" not in ann.type("push", "app", "password=", "--for", "1h")
    assert "erases" not in ann.type("unset", "app", "api_key")
    ann.type("push", "app", "api_key=")
    ann.type("push", "app", "api_key=new")
    assert "erases" not in ann.type("rollback", "app")
    assert live.current.api_key == ""


@pytest.mark.parametrize(
    "arguments",
    [
        "password@-",
        "password=null",
        r'password:="\n"',
        "api_key:=null",
        "password= --dry-run",
        "password= --canary edge --bake 1s",
        'routes:=[{"prot":1}]',
    ],
)
def test_a_strict_push_changes_nothing(ann, live, arguments):
    before = live.current
    assert "--no-strict" in ann.type("push", "app", "rate=2", *arguments.split(), exit_code=1)
    assert live.current == before


@pytest.mark.parametrize("options", [[], ["--prune"], ["--dry-run"]])
@pytest.mark.parametrize("section", ["{api_key: null}", "{routes: [{prot: 1}]}", "{slack_webhook: ''}"])
def test_a_strict_apply_changes_no_scope(ann, live, tmp_path, section, options):
    before = live.current
    (tmp_path / "fleet.yaml").write_text(f"_all: {{rate: 2}}\napp: {section}")
    assert "--no-strict" in ann.type("apply", "fleet.yaml", *options, exit_code=1)
    assert live.current == before


def test_a_temporary_value_does_not_hide_the_secret_below_it(ann):
    ann.type("push", "app", "password=", "--for", "1h")
    assert "erases it" in ann.type("push", "app", "password=", exit_code=1)


def test_force_overrides_strict(ann, live, tmp_path):
    assert "erases it" in ann.type("push", "app", "api_key=", "--force")
    (tmp_path / "fleet.yaml").write_text("app: {slack_webhook: ''}")
    assert "erases it" in ann.type("apply", "fleet.yaml", "--force")
    assert (live.current.api_key, live.current.slack_webhook) == ("", "")


def test_advice_and_an_earlier_misspelling_fail_no_strict_job(ann, live, tmp_path):
    ann.type("push", "app", 'routes:=[{"prot":1}]', "--no-strict")
    (tmp_path / "fleet.yaml").write_text(f"app: {{routes: [{{prot: 1}}], slack_webhook: '{HOOK}4'}}")
    assert "has no field" in ann.type("apply", "fleet.yaml")
    assert live.current.slack_webhook == f"{HOOK}4"


def test_a_strict_push_from_python_raises_unless_it_is_forced(ann, live):
    with open_fleet(ann) as fleet:
        with pytest.raises(PushError, match="erases it"):
            fleet.push("app", {"password": SecretStr("")})
        assert live.current.password.get_secret_value() == "sesame"
        assert fleet.push("app", {"password": ""}, force=True).cautions
    assert live.current.password.get_secret_value() == ""
