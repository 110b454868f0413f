"""The preview endpoint: its command makes the same push as the button, and it gives away no secret."""

import json
import logging
import os
import subprocess
import sys
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

import pytest
from pydantic import SecretStr
from starlette.testclient import TestClient

from tars_settings import Fleet, Settings
from tars_settings.mask import MASK
from tars_settings.ui import create_app
from tars_settings.ui.responses import WorkerAnswer, search_workers
from tars_settings.ui.views.page_state import describe_page
from tests.support.fleets import BrokerFleet, WorkerProcess
from tests.support.waiting import wait_until

SECRETS = {
    "token": "sesame",
    "url": "amqp://ann:sesame@a",
    "api_keys": ["one", "sesame"],
    "headers": {"authorization": "sesame", "accept": "json"},
}


class App(Settings, service="app"):
    personality: dict[str, int] = {"humor": 75, "honesty": 90, "a@b=c.d": 60}
    words: list[str] = ["hey"]
    name: str | None = "tars"
    greeting: str = "hi"
    limit: int = 1
    silence: timedelta = timedelta(seconds=2)
    token: SecretStr | None = None
    url: str = ""
    api_keys: list[str] = []
    headers: dict[str, str] = {}


@pytest.fixture(scope="module")
def workers(fleet: BrokerFleet) -> Iterator[dict[str, WorkerProcess]]:
    worker = WorkerProcess(fleet, App, fleet.environment("kitchen") | {"TARS_SETTINGS_GROUPS": "canary"})
    yield {"kitchen": worker}
    worker.kill()


@pytest.fixture(autouse=True)
def _defaults(ben: Fleet) -> None:
    wait_until(lambda: ben.settings("app"))
    for scope in ("app", "app@kitchen"):
        if keys := [assignment.key for assignment in ben.assignments(scope) if not assignment.is_unset]:
            ben.push(scope, unset=keys)


def post(ben: Fleet, route: str, body: dict[str, Any], *, reveal_secrets: bool = True) -> Any:
    client = TestClient(create_app(ben, lambda _: "ann", reveal_secrets=reveal_secrets))
    response = client.post(f"/api/{route}", json={"scope": "app", **body})
    assert response.status_code == 200, response.text
    return response.json()


def run(fleet: BrokerFleet, ben: Fleet, command: str, secret: str = "", **variables: str) -> None:
    """Run a command in a shell on a terminal, and type *secret* at its prompt."""
    variables |= fleet.environment("desk") | {"TARS_SETTINGS_WRITER_KEY": str(ben.config.writer_key)}
    variables["PATH"] = f"{os.path.dirname(sys.executable)}{os.pathsep}{os.environ['PATH']}"
    keyboard, terminal = os.openpty()
    options: dict[str, Any] = {"stdin": terminal, "stderr": terminal, "env": os.environ | variables}
    try:
        with subprocess.Popen(["sh", "-c", command], **options) as process:
            screen = b""
            while secret and b"(hidden)" not in screen:
                screen += os.read(keyboard, 1000)
            os.write(keyboard, f"{secret}\n".encode())
        assert process.returncode == 0, os.read(keyboard, 10_000)
    finally:
        os.close(keyboard)
        os.close(terminal)


def latest_push(ben: Fleet, scope: str) -> str:
    push = ben.history(scope)[0]
    return repr((sorted(push.values.items()), push.unset, push.reason, push.for_s))


@pytest.mark.parametrize(
    ("body", "secret"),
    [
        ({"scope": "app@kitchen", "texts": {"personality": '{"humor": 75, "honesty": 95, "a@b=c.d": 1}'}}, ""),
        (
            {
                "texts": {
                    "words": "it's $HOME\n`id`, x",
                    "name": None,
                    "greeting": " a\tb\n\u202e",
                    "limit": str(2**53 + 1),
                    "silence": "90",
                },
                "reason": "--it's 'late'",
                "for_s": 5400,
            },
            "",
        ),
        ({"texts": {"token": "open sesame", "name": "null"}}, "open sesame"),
        ({"texts": {"greeting": f"@{__file__}"}}, ""),
        ({"texts": {"url": "amqp://ann:sesame@b"}}, "amqp://ann:sesame@b"),
        ({"texts": {"headers": '{"token@home": "sesame"}'}}, ""),
    ],
    ids=["dict entries", "quoting", "secret", "like a file", "password in a URL", "secret without a prompt"],
)
def test_the_command_makes_the_same_push(fleet: BrokerFleet, ben: Fleet, body: dict[str, Any], secret: str) -> None:
    scope, preview = body.get("scope", "app"), post(ben, "preview", body)
    assert "sesame" not in repr(preview)
    epoch = post(ben, "push", body)["epoch"]
    by_button, epoch = latest_push(ben, scope), ben.roll_back(scope, epoch).epoch
    run(fleet, ben, preview["command"]["text"], secret, SECRET_1="sesame")
    wait_until(lambda: ben.history(scope)[0].epoch > epoch)
    assert latest_push(ben, scope) == by_button


def test_the_command_sets_and_unsets(fleet: BrokerFleet, ben: Fleet, workers: dict[str, WorkerProcess]) -> None:
    ben.push("app", {"limit": 5})
    command = post(ben, "preview", {"texts": {"name": "case"}, "unset": ["limit"]})["command"]
    assert command["notes"] == ["The CLI needs two revisions to set and unset values. The button makes one."]
    run(fleet, ben, command["text"])
    assert [workers["kitchen"].state.settings[key] for key in ("name", "limit")] == ["case", 1]


def test_the_command_of_a_rollout_runs_the_rollout(fleet: BrokerFleet, ben: Fleet) -> None:
    command = post(ben, "preview", {"texts": {"limit": "7"}, "canary": ["canary"], "bake_s": 1})["command"]["text"]
    assert command == "tars-settings push app limit=7 --canary canary --bake 1s"
    run(fleet, ben, command)
    wait_until(lambda: [rollout.state for rollout in ben.snapshot("app").rollouts("app")] == ["completed"])


@pytest.mark.parametrize(
    "body",
    [
        '{"texts": {"token": "GUESS"}}',
        '{"values": {"token": "GUESS"}}',
        '{"texts": {"url": "amqp://ann:GUESS@a"}}',
        '{"texts": {"url": "amqp://ann:GUESS@b"}}',
        '{"texts": {"api_keys": "GUESS"}}',
        '{"values": {"api_keys": ["one", "GUESS"]}}',
        '{"values": {"headers.authorization": "GUESS"}}',
        '{"texts": {"headers": "{\\"authorization\\": \\"GUESS\\"}"}}',
    ],
)
def test_a_preview_does_not_confirm_a_guessed_secret(ben: Fleet, body: str) -> None:
    ben.push("app", SECRETS)
    bodies = [json.loads(body.replace("GUESS", guess)) for guess in ("sesame", "barley")]
    right, wrong = (post(ben, "preview", it, reveal_secrets=False) for it in bodies)
    assert right == wrong
    assert right["diff"]
    assert post(ben, "preview", bodies[0]) != post(ben, "preview", bodies[1]), "a user who may reveal it is told"


def test_a_secret_that_stays_masked_is_not_shown_as_changed(ben: Fleet) -> None:
    ben.push("app", SECRETS)
    texts = {"headers": json.dumps({"authorization": MASK, "accept": "xml"})}
    preview = post(ben, "preview", {"texts": texts}, reveal_secrets=False)
    assert [line["label"] for line in preview["diff"]] == ["headers.accept"]


def test_a_preview_is_neither_pushed_nor_logged(ben: Fleet, caplog: pytest.LogCaptureFixture) -> None:
    epoch = ben.last_epoch("app")
    with caplog.at_level(logging.DEBUG, "tars_settings.audit"):
        assert post(ben, "preview", {"texts": {"token": "sesame"}})["diff"]
        assert "cannot remove limit" in post(ben, "preview", {"unset": ["limit"], "canary": ["canary"]})["error"]
    assert not [record for record in caplog.records if record.name == "tars_settings.audit"]
    assert ben.last_epoch("app") == epoch


def test_a_push_to_a_worker_outdates_the_previews_of_its_service(ben: Fleet) -> None:
    before = describe_page(ben, "app").fingerprint
    ben.push("app@kitchen", {"limit": 3})
    assert describe_page(ben, "app").fingerprint != before


def test_a_search_lists_the_worker_with_exactly_that_name_first() -> None:
    workers = [WorkerAnswer(f"app@{name}", "ready", 0, "", (), [], (), (), ()) for name in ("pi-20", "pi-2~7")]
    assert [worker.name for worker in search_workers(workers, "pi-2", 1).workers] == ["app@pi-2~7"]
