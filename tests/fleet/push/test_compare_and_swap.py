"""Compare-and-swap between hosts that share a writer key, and across a partition. Messages are held, not raced."""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from tars_settings import ConflictError, Fleet, PushResult, Settings
from tars_settings.config import resolve_config
from tars_settings.connection.runtime import resolve_runtime
from tars_settings.fleet.push import renames
from tars_settings.protocol.events import Publish
from tars_settings.testing import InMemoryFleet
from tars_settings.testing.broker import InMemoryBroker, InMemoryConnection
from tars_settings.testing.clock import FakeClock
from tars_settings.ui.api.routes import Routes
from tests.support.command_line import Person
from tests.support.runtimes import change_runtime


class AppSettings(Settings, service="app"):
    a: str = ""
    x: int = 0
    y: int = 0
    quotas: dict[str, int] = {}


@pytest.fixture
def fleet() -> Iterator[InMemoryFleet]:
    with InMemoryFleet(manual_clock=True) as fleet:
        fleet.advance(3600)
        fleet.push("app", {"a": "start"}, force=True, by="start")
        fleet.advance(60)
        yield fleet


@pytest.fixture
def open_host(fleet: InMemoryFleet) -> Iterator[Callable[..., Fleet]]:
    """Opens another host with the fleet's writer key and its own state directory."""
    with ExitStack() as stack:

        def open_host(name: str, **variables: str) -> Fleet:
            config = resolve_config({}, {**os.environ, **fleet.environment(name), **variables})
            return stack.enter_context(Fleet(config, runtime=resolve_runtime(fleet.config.broker)))

        yield open_host


def set_clock_back(host: Fleet, seconds: int) -> None:
    """Let a host number its pushes as if they were made earlier."""
    now_unix_s = resolve_runtime(host.config.broker).revision_time()
    change_runtime(host, revision_clock=FakeClock(stopped_at=now_unix_s - seconds))


def race(monkeypatch: pytest.MonkeyPatch, first: Callable[[], Any], second: Callable[[], Any]) -> list[PushResult]:
    """Hold the signed journal of *second* back until *first* has returned. Neither push knows the other."""
    publish, results = InMemoryConnection.publish, list[PushResult]()

    def hold(self: InMemoryConnection, topic: str, payload: bytes, *, retain: bool = True, expiry_s: int = 0) -> None:
        if "/app/" in topic and "/_" not in topic:
            monkeypatch.setattr(InMemoryConnection, "publish", publish)
            results.append(first())
        publish(self, topic, payload, retain=retain, expiry_s=expiry_s)

    monkeypatch.setattr(InMemoryConnection, "publish", hold)
    last = second()
    return [*results, last]


@pytest.mark.parametrize("condition", ["seen_epoch", "expect_epoch"])
@pytest.mark.parametrize("delay_s", [0, 1], ids=["same revision", "next second"])
@pytest.mark.parametrize(
    ("first", "second"),
    [
        ({"a": "first"}, {"a": "second"}),
        ({"a": "first", "x": 1}, {"a": "second"}),
        ({"a": "first"}, {"a": "second", "y": 1}),
        ({"a": "first", "x": 1}, {"a": "second", "y": 1}),
        ({"quotas.a": 1}, {"quotas": {"a": 2}}),
        ({"quotas": {"a": 1}}, {"quotas.a": 2}),
    ],
    ids=str,
)
def test_only_one_of_two_concurrent_pushes_succeeds(
    fleet: InMemoryFleet,
    open_host: Callable[..., Fleet],
    monkeypatch: pytest.MonkeyPatch,
    first: dict[str, Any],
    second: dict[str, Any],
    delay_s: int,
    condition: str,
) -> None:
    live, one, two = fleet.join(AppSettings), open_host("one"), open_host("two")
    options = {condition: fleet.last_epoch("app"), "by": "runner", "force": True}
    fleet.advance(1)
    set_clock_back(one, delay_s)
    early, late = race(
        monkeypatch, lambda: one.push("app", first, **options), lambda: two.push("app", second, **options)
    )
    fleet.settle()
    assert (early.is_ok, late.is_ok) == (True, False)
    assert late.epoch - early.epoch == delay_s
    has_won = live.current.a == "second" or live.current.quotas == {"a": 2}
    assert (bool(late.applied), bool(late.overwritten), bool(late.replaced)) == (has_won, has_won, not has_won)
    followed = two.follow_push("app", late.epoch)
    assert followed
    assert (bool(followed.applied), followed.is_ok) == (has_won, False)


def test_two_identical_increments_do_not_both_succeed(
    fleet: InMemoryFleet, open_host: Callable[..., Fleet], monkeypatch: pytest.MonkeyPatch
) -> None:
    one, two, options = open_host("one"), open_host("two"), {"expect_epoch": fleet.last_epoch("app"), "force": True}
    results = race(
        monkeypatch, lambda: one.push("app", {"x": 1}, **options), lambda: two.push("app", {"x": 1}, **options)
    )
    assert [result.is_ok for result in results] == [True, False]


@pytest.mark.parametrize("second", [{"x": 1}, {"y": 1}], ids=["same change", "other key"])
def test_pushes_that_agree_both_succeed(
    fleet: InMemoryFleet, open_host: Callable[..., Fleet], monkeypatch: pytest.MonkeyPatch, second: dict[str, int]
) -> None:
    one, two, options = open_host("one"), open_host("two"), {"seen_epoch": fleet.last_epoch("app"), "force": True}
    results = race(
        monkeypatch, lambda: one.push("app", {"x": 1}, **options), lambda: two.push("app", second, **options)
    )
    assert [result.is_ok for result in results] == [True, True]


@pytest.mark.parametrize("authors", [("ann", "ben"), ("runner", "runner")])
def test_history_rollback_and_origins_keep_concurrent_pushes_apart(
    fleet: InMemoryFleet, open_host: Callable[..., Fleet], monkeypatch: pytest.MonkeyPatch, authors: tuple[str, str]
) -> None:
    live, one, two = fleet.join(AppSettings), open_host("one"), open_host("two")
    pushes = {"x": (authors[0], {"a": "x", "x": 1}), "y": (authors[1], {"a": "y", "y": 1})}
    epoch = race(
        monkeypatch,
        lambda: one.push("app", pushes["x"][1], by=authors[0], force=True),
        lambda: two.push("app", pushes["y"][1], by=authors[1], force=True),
    )[0].epoch
    fleet.settle()
    winner, loser = live.current.a, "x" if live.current.a == "y" else "y"
    for host in (fleet, one, two):
        assert [(push.by, push.values) for push in host.history("app")[:2]] == [pushes[winner], pushes[loser]]
        assert [value.by for value in host.assignments("app") if value.key == "a"] == [pushes[winner][0]]
    assert fleet.plan_rollback("app", epoch).values == {"a": "start"}
    assert fleet.plan_rollback("app", to=fleet.last_epoch("app")).keys == ()
    fleet.roll_back("app")
    fleet.settle()
    assert (live.current.a, getattr(live.current, winner), getattr(live.current, loser)) == (loser, 0, 1)
    fleet.roll_back("app", epoch)
    fleet.settle()
    assert (live.current.x, live.current.y) == (0, 0)


@pytest.fixture
def reconnect(fleet: InMemoryFleet, open_host: Callable[..., Fleet]) -> Callable[[], None]:
    """Ben changes `a` at a partitioned site, then the office changes `x` twice. The result delivers Ben's push."""
    site = InMemoryBroker(name := os.urandom(8).hex())
    site.retained = dict(fleet.broker.retained)
    open_host("site", TARS_SETTINGS_BROKER=f"memory://{name}").push("app", {"a": "ben"}, by="ben", force=True)
    for value in (1, 2):
        fleet.advance(60)
        fleet.push("app", {"x": value}, force=True)

    def reconnect() -> None:
        for topic, payload in site.retained.items():
            fleet.broker.publish(Publish(topic, payload))
        fleet.refresh()
        assert fleet.values("app")["a"] == "ben"

    return reconnect


def test_a_late_change_counts_as_unseen_until_it_is_read(fleet: InMemoryFleet, reconnect: Callable[[], None]) -> None:
    routes = Routes(fleet, reveal_secrets=False)
    seen, shown = fleet.last_epoch("app"), routes.settings("app").epoch
    reconnect()
    with pytest.raises(ConflictError, match=r"ben \(test\) has changed a of app"):
        fleet.push("app", {"a": "ann"}, seen_epoch=seen, force=True)
    with pytest.raises(ConflictError, match=r"ben \(test\) has changed a of app"):
        routes.push("app", {"a": "ann"}, seen_epoch=shown, force=True)
    with pytest.raises(ConflictError, match=f"is {seen + 1}, not {seen}, because it includes .* arrived late"):
        fleet.push("app", {"y": 1}, expect_epoch=seen, force=True)
    reread = fleet.last_epoch("app")
    other = fleet.push("app", {"y": 1}, seen_epoch=seen, expect_epoch=reread, force=True)
    assert reread < other.epoch == fleet.last_epoch("app")
    with pytest.raises(ConflictError):  # A later push does not make the change seen.
        fleet.push("app", {"a": "ann"}, seen_epoch=seen, force=True)
    assert fleet.push("app", {"a": "ann"}, seen_epoch=reread, force=True).is_ok


def test_apply_does_not_overwrite_a_late_change(
    fleet: InMemoryFleet, reconnect: Callable[[], None], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file, compare, ann = tmp_path / "fleet.yaml", renames.diff_values, Person("ann", tmp_path)
    file.write_text("app: {a: ann}")
    live = fleet.join(AppSettings)
    monkeypatch.setattr(renames, "diff_values", lambda *arguments: (reconnect(), compare(*arguments))[1])
    assert "ben (test) has changed a of app" in ann.type("apply", file, exit_code=1)
    monkeypatch.setattr(renames, "diff_values", compare)
    ann.type("apply", file)
    assert live.current.a == "ann"


def test_a_dry_run_checks_the_expected_revision(fleet: InMemoryFleet, tmp_path: Path) -> None:
    fleet.join(AppSettings)
    ann, last = Person("ann", tmp_path), fleet.last_epoch("app")
    output = ann.type("push", "app", "x=1", "--dry-run", "--expect-revision", last - 1, exit_code=1)
    assert f"the latest revision of app is {last}, not {last - 1}" in output
    ann.type("push", "app", "x=1", "--dry-run", "--expect-revision", last)
    assert fleet.last_epoch("app") == last


def test_a_promotion_does_not_succeed_beside_a_concurrent_push(fleet, open_host, monkeypatch):
    fleet.join(AppSettings, groups=["canary"])
    one, two = open_host("one"), open_host("two")
    set_clock_back(one, 1)

    def roll_out():
        return two.roll_out("app", {"a": "second"}, canary=["canary"], bake_s=0, force=True)

    def push():
        return one.push("app", {"a": "first"}, force=True)

    pushed, rollout = race(monkeypatch, push, roll_out)
    assert pushed.is_ok
    assert rollout.push.epoch == pushed.epoch + 1
    assert not rollout.is_ok


def test_an_outdated_revision_is_a_conflict_although_the_push_would_also_end_a_temporary_value(fleet, tmp_path):
    live, seen = fleet.join(AppSettings), fleet.last_epoch("app")
    fleet.push("app", {"x": 9}, for_s=600)
    with pytest.raises(ConflictError):
        fleet.push("app", {"x": 1}, expect_epoch=seen)
    output = Person("ann", tmp_path).type("push", "app", "x=1", "--expect-revision", seen, exit_code=1)
    assert f"the latest revision of app is {fleet.last_epoch('app')}, not {seen}" in output
    assert live.current.x == 9
