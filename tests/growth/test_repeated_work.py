"""What runs again and again: queries, pushes, reports of a problem, and `watch`."""

from unittest.mock import patch

import pytest
from pydantic import SecretStr, create_model

from tars_settings import Settings
from tars_settings.cli.commands.watch import _describe_pushes
from tars_settings.fleet.display import NewPushes
from tars_settings.fleet.snapshot.holdings import WorkerView
from tars_settings.settings import explain
from tests.growth.lines import count_lines


class App(Settings, service="app"):
    token: SecretStr = SecretStr("hunter-two")


def test_each_query_parses_a_dotenv_file_once(tars_fleet, tmp_path):
    path = tmp_path / ".env"
    path.write_text("".join(f"OPTION_{n}=1\n" for n in range(20)))
    model = create_model("Speech", __base__=App, **{f"option_{n}": (int, 0) for n in range(20)})
    tars_fleet.join(model(_env_file=path))
    for name in ("OPTION_19", "option_19"):
        with patch.object(explain, "dotenv_values", wraps=explain.dotenv_values) as parse:
            answer = tars_fleet.ask(tars_fleet.workers())["app@test"]
        assert (parse.call_count, answer.settings[-1].source) == (1, f"dotenv file: {name} in {path}")
        path.write_text(path.read_text().lower())


@pytest.mark.parametrize("text", ["is silent", "refuses hunter-two", None, ""])
def test_an_unchanged_problem_is_neither_masked_nor_reported_again(tars_fleet, text):
    live = tars_fleet.join(App)
    live.set_problem("microphone", text)
    assert count_lines(lambda: live.set_problem("microphone", text)) < 40
    assert "hunter" not in str(live.status.problems)


def test_watch_shows_every_push_of_a_burst_and_does_not_slow_down(tars_fleet):
    new_pushes = NewPushes(tars_fleet.snapshot("app"), "app")
    costs, shown = [], []

    def show():
        pushes, snapshot = new_pushes.take(tars_fleet.snapshot())
        assert len(list(_describe_pushes(pushes, snapshot))) == len(pushes)
        shown.extend((push.former.get("rate", 0), push.values["rate"]) for push in pushes)

    for rate in range(1, 201):
        tars_fleet.push("app", {"rate": rate}, timeout_s=0)
        if rate in (19, 199):
            show()
        if rate in (20, 200):
            costs.append(count_lines(show))
    assert shown == [(rate, rate + 1) for rate in range(200)]
    assert costs[1] < 1.2 * costs[0]


def test_a_push_compares_its_keys_with_the_local_ones_once_for_workers_that_are_alike(tars_fleet):
    model = create_model("Speech", __base__=App, rate=(int, 0), port=(int, 0))
    for number in range(5):
        tars_fleet.join(model(port=80), instance=f"host-{number}")
    with patch.object(WorkerView, "overriding_source", autospec=True, side_effect=WorkerView.overriding_source) as spy:
        assert len(tars_fleet.push("app", {"rate": 1}).applied) == 5
    assert spy.call_count == 1
