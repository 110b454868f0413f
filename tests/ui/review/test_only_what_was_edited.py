"""The page pushes only what was edited, to the scope that it came from, and shows what workers hold."""

import json
import re
from collections.abc import Iterator
from typing import Annotated, Any

import pytest
from playwright.sync_api import Page, Route, expect
from pydantic import BeforeValidator, Field, SecretStr
from starlette.testclient import TestClient

from tars_settings import Live, Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.support.web import serve_app
from tests.ui.actions import control, expire_in, push, push_button, row, wait_for_requests

SERVICE = "stt-worker"
GROUP = "stt-worker@porto"
PERMANENT = "hosts has a temporary value, and this push makes its items permanent."


class SttSettings(Settings, service=SERVICE, env_prefix="EDITED_"):
    token: SecretStr = SecretStr("")
    logins: dict[str, SecretStr] = Field({}, json_schema_extra={"secret": True})
    options: dict[str, Any] = {}
    headers: dict[str, str] = {}
    hosts: list[str] = []
    beams: int = 1
    # Because of the validator, a pushed string is stored as it was typed.
    verbose: Annotated[bool, BeforeValidator(lambda value: value)] = False


class TtsSettings(Settings, service="tts-worker", env_prefix="EDITED_"):
    logins: dict[str, SecretStr] = Field({}, json_schema_extra={"secret": True})


Worker = Live[SttSettings]


@pytest.fixture(scope="module")
def fleet() -> Iterator[InMemoryFleet]:
    with InMemoryFleet() as fleet:
        yield fleet


@pytest.fixture(scope="module")
def member(fleet: InMemoryFleet) -> Worker:
    return fleet.join(SttSettings, instance="kitchen", groups=["porto"])


@pytest.fixture(scope="module")
def outsider(fleet: InMemoryFleet) -> Worker:
    return fleet.join(SttSettings, instance="hallway", groups=["oslo"])


@pytest.fixture(scope="module")
def address(fleet: InMemoryFleet, member: Worker, outsider: Worker) -> Iterator[str]:
    fleet.join(TtsSettings)
    with serve_app(create_app(fleet, lambda _: "ann")) as address:
        yield address


@pytest.fixture(autouse=True)
def _defaults(fleet: InMemoryFleet, address: str) -> None:
    for scope in ("_all", SERVICE, GROUP):
        if keys := [assignment.key for assignment in fleet.assignments(scope) if not assignment.is_unset]:
            fleet.push(scope, unset=keys)


def open_scope(page: Page, scope: str) -> None:
    """Go to a scope's page. If it is another scope, the page then has all earlier pushes."""
    page.evaluate("scope => { location.hash = scope }", scope)
    expect(page).to_have_title(re.compile(f"^{scope} "))


def reveal(page: Page, key: str) -> None:
    control(page, f"Show {key}").click()
    expect(control(page, f"Hide {key}")).to_be_visible()


def hold_reveal(page: Page, key: str) -> Route:
    """Click Show, and return the request, which the server has not received yet."""
    held: list[Route] = []
    page.route("**/api/reveal", lambda route: held.append(route), times=1)
    control(page, f"Show {key}").click()
    wait_for_requests(page, held)
    return held[0]


def release(page: Page, route: Route) -> None:
    """Let a held request pass, and wait until the page has rendered the response."""
    # The page renders as soon as it has decoded the response, and so before the timer fires.
    page.evaluate("""() => {
      const { json } = Response.prototype;
      window.rendered = new Promise((resolve) => {
        Response.prototype.json = function () {
          Response.prototype.json = json;
          return json.call(this).finally(() => setTimeout(resolve));
        };
      });
    }""")
    route.continue_()
    page.evaluate("window.rendered")


def push_and_show(page: Page, fleet: InMemoryFleet, scope: str, values: dict[str, Any], **options: Any) -> None:
    """Push as another operator, and wait for the page. A masked value does not change, so `beams` is pushed too."""
    beams = int(control(page, "beams").input_value()) + 1
    fleet.push(scope, {**values, "beams": beams}, **options)
    expect(control(page, "beams")).to_have_value(str(beams))


def retype(page: Page, key: str, old: str, new: str) -> None:
    text = control(page, key).input_value()
    assert old in text
    control(page, key).fill(text.replace(old, new))


def push_and_wait(page: Page) -> None:
    push(page)
    expect(page.get_by_role("status")).to_contain_text("applied it")


def push_older_entry_to_group(fleet: InMemoryFleet) -> None:
    """Give the group an entry of its own, so that a later push to a wider scope is the latest in both scopes."""
    fleet.push(GROUP, {"logins.rui": "only-porto"})
    fleet.advance(1)  # Pushes to different scopes are ordered by their second.


def logins_of(worker: Worker) -> dict[str, str]:
    return {name: secret.get_secret_value() for name, secret in worker.current.logins.items()}


def test_the_secrets_of_a_group_stay_in_the_group(
    page: Page, fleet: InMemoryFleet, member: Worker, outsider: Worker
) -> None:
    push_older_entry_to_group(fleet)
    fleet.push(SERVICE, {"logins.ann": "old"})
    open_scope(page, GROUP)
    reveal(page, "logins")
    open_scope(page, SERVICE)
    assert control(page, "logins").input_value() == ""
    reveal(page, "logins")
    retype(page, "logins", "old", "new")
    push_and_wait(page)
    assert logins_of(outsider) == {"ann": "new"}
    assert logins_of(member) == {"ann": "new", "rui": "only-porto"}


@pytest.mark.parametrize("other", [SERVICE, "tts-worker"])
def test_a_secret_that_arrives_late_is_not_shown_in_another_scope(page: Page, fleet: InMemoryFleet, other: str) -> None:
    push_older_entry_to_group(fleet)
    fleet.push("_all", {"logins.ann": "everywhere"})
    open_scope(page, GROUP)
    request = hold_reveal(page, "logins")
    open_scope(page, other)
    release(page, request)
    assert control(page, "logins").input_value() == ""


def test_a_rollback_of_an_older_entry_masks_a_revealed_dict(page: Page, fleet: InMemoryFleet, member: Worker) -> None:
    mistake = fleet.push(SERVICE, {"logins.eve": "mistake"})
    fleet.push(SERVICE, {"logins.ann": "fine"})
    open_scope(page, GROUP)
    reveal(page, "logins")
    fleet.roll_back(SERVICE, mistake.epoch)
    push_and_show(page, fleet, SERVICE, {})
    assert control(page, "logins").input_value() == ""
    reveal(page, "logins")
    assert json.loads(control(page, "logins").input_value()) == logins_of(member) == {"ann": "fine"}


@pytest.mark.parametrize("arrives_first", ["state", "secret"])
def test_an_expired_secret_is_not_shown_as_the_current_one(
    page: Page, fleet: InMemoryFleet, member: Worker, arrives_first: str
) -> None:
    push_and_show(page, fleet, SERVICE, {"token": "lasting"})
    beams = control(page, "beams").input_value()
    request = hold_reveal(page, "token")
    if arrives_first == "state":
        push_and_show(page, fleet, SERVICE, {"token": "brief"}, for_s=600)
        release(page, request)
    else:
        # The server has the temporary push, and the page has not received it yet.
        request.fulfill(json="brief")
        expect(control(page, "token")).to_have_value("brief")
        push_and_show(page, fleet, SERVICE, {"token": "brief"}, for_s=600)
    fleet.advance(601)
    expect(control(page, "beams")).to_have_value(beams)
    assert control(page, "token").input_value() == ""
    reveal(page, "token")
    assert control(page, "token").input_value() == member.current.token.get_secret_value() == "lasting"


def test_an_entry_that_is_revoked_during_an_edit_stays_revoked(
    page: Page, fleet: InMemoryFleet, member: Worker
) -> None:
    fleet.push(SERVICE, {"logins.eve": "leaked"})
    push_and_show(page, fleet, SERVICE, {"logins.ann": "old"})
    reveal(page, "logins")
    retype(page, "logins", "old", "new")
    push_and_show(page, fleet, SERVICE, {}, unset=["logins.eve"])
    assert "logins was changed by another operator" in page.get_by_role("form").inner_text()
    expect(push_button(page)).to_be_disabled()
    row(page, "logins").get_by_role("button", name="Use theirs").click()
    reveal(page, "logins")
    retype(page, "logins", "old", "new")
    push_and_wait(page)
    assert logins_of(member) == {"ann": "new"}


def test_a_push_to_the_service_is_no_conflict_for_the_token_of_a_group(
    page: Page, fleet: InMemoryFleet, member: Worker, outsider: Worker
) -> None:
    fleet.push(SERVICE, {"token": "old"})
    fleet.push(GROUP, {"token": "old-porto"})
    open_scope(page, GROUP)
    control(page, "token").fill("new-porto")
    push_and_show(page, fleet, SERVICE, {"token": "new"})
    assert "another operator" not in page.get_by_role("form").inner_text()
    push_and_wait(page)
    assert [worker.current.token.get_secret_value() for worker in (member, outsider)] == ["new-porto", "new"]


@pytest.mark.parametrize("has_left", [False, True], ids=["at once", "after a visit to another scope"])
def test_a_password_beside_an_edited_port_stays_inherited(
    page: Page, fleet: InMemoryFleet, member: Worker, outsider: Worker, has_left: bool
) -> None:
    fleet.push(SERVICE, {"options": {"db": {"password": "old", "port": 5432}}})
    open_scope(page, GROUP)
    reveal(page, "options")
    retype(page, "options", "5432", "6432")
    if has_left:
        open_scope(page, "tts-worker")
        open_scope(page, GROUP)
    push_and_wait(page)
    fleet.push(SERVICE, {"options.db.password": "new"})
    assert member.current.options == {"db": {"password": "new", "port": 6432}}
    assert outsider.current.options == {"db": {"password": "new", "port": 5432}}


def test_the_field_is_checked_without_the_secrets_that_are_not_pushed(page: Page, fleet: InMemoryFleet) -> None:
    push_and_show(page, fleet, SERVICE, {"options": {"db": {"password": "open-sesame", "port": 5432}}})
    reveal(page, "options")
    with page.expect_response("**/api/check") as check:
        retype(page, "options", "5432", "6432")
    assert "open-sesame" not in str(check.value.request.post_data)
    assert not check.value.json()["error"]


def test_revealed_secrets_can_be_changed_and_renamed(page: Page, fleet: InMemoryFleet, member: Worker) -> None:
    before = {"db": {"password": "a"}, "token": "b", "nodes": [{"password": "c", "port": 1}], "mq": {"secret": "d"}}
    after = {"db": {"password": "x"}, "bearer": "b", "nodes": [{"password": "c", "port": 2}], "mq": {"secret": "d"}}
    push_and_show(page, fleet, SERVICE, {"options": before})
    reveal(page, "options")
    control(page, "options").fill(json.dumps(after))
    push_and_show(page, fleet, SERVICE, {"token": "another setting"})
    assert control(page, "Hide options").is_visible()
    push_and_wait(page)
    assert member.current.options == after


def test_a_renamed_masked_entry_needs_its_real_value(page: Page, fleet: InMemoryFleet, member: Worker) -> None:
    push_and_show(page, fleet, SERVICE, {"headers": {"X-Api-Key": "real", "Accept": "json"}})
    control(page, "As JSON, headers").click()
    with page.expect_response("**/api/check") as check:
        retype(page, "headers", "X-Api-Key", "X-Client")
    assert "is masked: enter the real value" in check.value.json()["error"]
    expect(row(page, "headers")).to_contain_text("is masked: enter the real value")
    expect(push_button(page)).to_be_disabled()
    retype(page, "headers", "*" * 10, "real")
    push_and_wait(page)
    assert member.current.headers == {"X-Client": "real", "Accept": "json"}


@pytest.mark.parametrize("spelling", ["True", "1"])
def test_a_boolean_in_another_spelling_gets_a_menu_that_keeps_the_focus(
    page: Page, fleet: InMemoryFleet, member: Worker, spelling: str
) -> None:
    assert control(page, "verbose").get_attribute("role") == "switch"
    push_and_show(page, fleet, SERVICE, {"verbose": spelling})
    assert member.current.verbose is True
    menu = page.get_by_role("combobox", name="verbose")
    assert menu.count() == 1
    expect(menu).to_have_value(spelling)
    menu.press("ArrowUp")
    expect(page.get_by_role("form")).to_be_visible()
    assert page.evaluate("document.activeElement.id") == "setting-verbose"
    push_and_wait(page)
    assert member.current.verbose is False


def test_a_reset_to_a_boolean_in_another_spelling_shows_that_value(
    page: Page, fleet: InMemoryFleet, member: Worker
) -> None:
    fleet.push(SERVICE, {"verbose": "yes"})
    fleet.push(GROUP, {"verbose": False})
    open_scope(page, GROUP)
    row(page, "verbose").get_by_role("button", name="Reset").click()
    expect(page.get_by_role("form")).to_be_visible()
    assert control(page, "verbose").input_value() == "yes"
    push_and_wait(page)
    assert member.current.verbose is True


@pytest.mark.parametrize("scope", [SERVICE, GROUP])
def test_the_review_warns_that_a_temporary_list_becomes_permanent(
    page: Page, fleet: InMemoryFleet, member: Worker, scope: str
) -> None:
    fleet.push(SERVICE, {"hosts": ["main"]})
    fleet.push(SERVICE, {"hosts": ["standby"]}, for_s=600)
    open_scope(page, scope)
    expect(control(page, "hosts")).to_have_value("standby")
    control(page, "hosts").fill("standby\nspare")
    expect(page.get_by_role("form")).to_contain_text(PERMANENT)
    push(page)
    page.get_by_role("button", name="Accept the loss").click()
    expect(page.get_by_role("status")).to_contain_text("applied it")
    fleet.advance(601)
    assert member.current.hosts == ["standby", "spare"]


def test_the_review_does_not_warn_if_no_item_becomes_permanent(page: Page, fleet: InMemoryFleet) -> None:
    form = page.get_by_role("form")
    push_and_show(page, fleet, SERVICE, {"hosts": ["main"]})
    control(page, "hosts").fill("main\nspare")
    expect(form.locator(".plan")).to_have_attribute("aria-busy", "false")
    assert PERMANENT not in form.inner_text()
    form.get_by_role("button", name="Discard").click()

    push_and_show(page, fleet, SERVICE, {"hosts": ["standby"]}, for_s=600)
    row(page, "hosts").get_by_role("button", name="Reset").click()
    expect(form).to_contain_text("permanent value beneath it")
    assert PERMANENT not in form.inner_text()

    control(page, "hosts").fill("standby\nspare")
    expect(form).to_contain_text(PERMANENT)
    expire_in(page, "10 minutes")
    expect(form).not_to_contain_text(PERMANENT)


def test_a_rollout_has_no_command_until_it_has_a_canary(page: Page) -> None:
    control(page, "beams").fill("5")
    page.get_by_role("radio", name="Canary first").check()
    expect(page.get_by_role("button", name="Start rollout", exact=True)).to_be_disabled()
    assert page.get_by_text("CLI command").count() == 0
    page.get_by_label("Add a group").select_option(GROUP)
    expect(page.get_by_role("form").locator("code")).to_contain_text("--canary porto")


def test_the_only_item_of_a_list_keeps_its_comma_in_json(page: Page, member: Worker) -> None:
    control(page, "As JSON, hosts").click()
    control(page, "hosts").fill('["a,b"]')
    push_and_wait(page)
    assert member.current.hosts == ["a,b"]


def test_a_program_can_add_a_line_to_a_list_whose_items_have_commas(fleet: InMemoryFleet, member: Worker) -> None:
    fleet.push(SERVICE, {"hosts": ["a,1", "b,2"]})
    client = TestClient(create_app(fleet, lambda _: "ann"))
    settings = client.get("/api/settings", params={"scope": SERVICE}).json()["settings"]
    (text,) = (setting["text"] for setting in settings if setting["info"]["key"] == "hosts")
    client.post("/api/push", json={"scope": SERVICE, "texts": {"hosts": f"{text}\nc,3"}}).raise_for_status()
    assert member.current.hosts == ["a,1", "b,2", "c,3"]
