"""The content of a worker's status, and when it is published."""

import re
from unittest.mock import Mock

from pydantic import Field

from tars_settings import Settings
from tars_settings.protocol.events import Publish
from tars_settings.testing import InMemoryFleet


class App(Settings, service="app", env_prefix="APP_"):
    rate: int = Field(default=1, lt=10)
    name: str = "tars"


class Extra(Settings, service="app", env_prefix="EXTRA_"):
    depth: int = 3


def test_a_key_is_unknown_only_while_no_joined_class_defines_it(tars_fleet):
    live, extra = tars_fleet.join(App), tars_fleet.join(Extra)
    tars_fleet.push("app", {"rate": 2, "depth": 2, "typo": 2}, force=True)
    assert (live.status.unknown, len(live.status.schemas)) == (("typo",), 2)
    extra.close()
    tars_fleet.settle()
    [worker] = tars_fleet.workers()
    assert (set(worker.status.unknown), len(worker.status.schemas)) == ({"depth", "typo"}, 1)


def test_overridden_and_assigned_keys_are_reported(tars_fleet, monkeypatch):
    monkeypatch.setenv("APP_NAME", "local")
    live = tars_fleet.join(settings := App(), groups=["east"])
    tars_fleet.push("app", {"rate": 2, "name": "pushed"}, force=True)
    assert (live.status.hidden, live.status.assigned, live.status.shadowed) == (("name",), (), ())
    tars_fleet.push("app@east", {"rate": 3})
    assert (len(live.status.shadowed), live.status.groups) == (1, ("east",))
    settings.rate = 4
    assert (set(live.status.hidden), live.status.assigned) == ({"name", "rate"}, ("rate",))
    assert {key for local in live.status.local for key in local.keys} == {"name", "rate"}


def test_an_unchanged_status_is_refreshed_before_operators_consider_it_old():
    with InMemoryFleet(manual_clock=True) as fleet:
        fleet.join(App)
        start = fleet.workers()[0].status.at
        fleet.advance(10)
        assert fleet.workers()[0].status.at == start
        fleet.advance(660)
        assert fleet.workers()[0].status.at == start + 670


def test_an_empty_text_clears_only_its_own_problem(tars_fleet):
    live = tars_fleet.join(App)
    for subject, text in (("disk", "low"), ("fan", "stuck"), ("disk", "full"), ("fan", "")):
        live.set_problem(subject, text)
    assert live.status.problems == ("disk: full",)


def test_unreadable_messages_are_counted_in_powers_of_two_and_each_step_is_logged_once(tars_fleet, caplog):
    live = tars_fleet.join(App)
    tars_fleet.push("app", {"rate": 2})
    [topic] = [topic for topic in tars_fleet.broker.retained if re.search(r"/app/[0-9a-f]+$", topic)]
    counts = []
    for number in range(4):
        tars_fleet.broker.publish(Publish(topic, b"corrupt %d" % number, retain=False))
        tars_fleet.settle()
        counts.append(live.status.forged)
    assert (counts, live.current.rate) == ([1, 2, 2, 4], 2)
    assert [text.split()[0] for text in caplog.messages if "or more messages were forged" in text] == ["1", "2", "4"]


def test_a_worker_reports_a_class_whose_schema_cannot_be_built(tars_fleet, monkeypatch):
    monkeypatch.setattr("tars_settings.live.binding.binding.encode_schema", Mock(side_effect=RecursionError))
    live = tars_fleet.join(App)
    tars_fleet.push("app", {"rate": 2}, force=True)
    [problem] = live.status.problems
    assert problem.startswith("schema: RecursionError, so operators cannot see the settings")
    assert live.current.rate == 2
