"""A closed fleet serves its last state, and raises immediately for anything that needs the broker."""

import asyncio
import dataclasses
import pickle
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from tars_settings import BrokerError, ConfigurationError, Fleet, FleetConfig, NotOpenError, Settings
from tars_settings.testing import InMemoryFleet
from tests.support.waiting import wait_until

READS: dict[str, Callable[[Fleet], object]] = {
    "values": lambda fleet: fleet.values("app"),
    "history": lambda fleet: fleet.history("app"),
    "settings": lambda fleet: fleet.settings("app"),
    "plan_rollback": lambda fleet: fleet.plan_rollback("app"),
    "export": Fleet.export,
    "problems": lambda fleet: fleet.problems,
    "writers": lambda fleet: fleet.keys.writers,
}
NEEDS_BROKER: dict[str, Callable[[Fleet], object]] = {
    "push": lambda fleet: fleet.push("app", {"rate": 3}, force=True),
    "refresh": Fleet.refresh,
    "new scope": lambda fleet: fleet.values("other"),
    "ask": lambda fleet: fleet.ask([]),
    "forget": lambda fleet: fleet.forget([]),
    "add a key": lambda fleet: fleet.keys.add("bob", "ab" * 32),
    "endless wait": lambda fleet: fleet.wait_for_news(fleet.wait_for_news()),
}


@pytest.mark.parametrize("use", (READS | NEEDS_BROKER).values(), ids=READS | NEEDS_BROKER)
def test_use_before_open_raises(tars_fleet: InMemoryFleet, use: Callable[[Fleet], object]) -> None:
    with pytest.raises(NotOpenError, match="not open"):
        use(Fleet())


@pytest.mark.parametrize("kind", [Fleet, InMemoryFleet])
def test_reads_after_close_return_the_last_state(tars_fleet: InMemoryFleet, kind: type[Fleet]) -> None:
    with kind() as fleet:
        fleet.push("app", {"rate": 2}, force=True)
    results = {name: read(fleet) for name, read in READS.items()}
    assert results["values"] == {"rate": 2}
    assert [push.values for push in results["history"]] == [{"rate": 2}]
    assert list(results["plan_rollback"].unset) == ["rate"]
    assert len(results["writers"]) == 1
    assert not results["problems"]
    assert fleet.wait_for_news(seen := fleet.wait_for_news(), 0) == seen


@pytest.mark.parametrize("use", NEEDS_BROKER.values(), ids=NEEDS_BROKER)
def test_using_the_broker_after_close_raises(tars_fleet: InMemoryFleet, use: Callable[[Fleet], object]) -> None:
    with Fleet() as fleet:
        fleet.push("app", {"rate": 2}, force=True)
    with pytest.raises(BrokerError, match="this fleet is closed"):
        use(fleet)


@pytest.mark.parametrize("reopen", [Fleet.open, Fleet.__enter__])
def test_a_reopened_fleet_is_current(tars_fleet: InMemoryFleet, reopen: Callable[[Fleet], Fleet]) -> None:
    with Fleet() as fleet:
        fleet.push("app", {"rate": 2}, force=True)
        before, view = fleet.snapshot("app"), fleet.for_readers()
    tars_fleet.push("app", {"rate": 3})
    try:
        assert reopen(fleet).values("app") == view.values("app") == {"rate": 3}
        assert fleet.push("app", {"rate": 4}, force=True).is_stored
    finally:
        fleet.close()
    assert before.values("app") == {"rate": 2}


def test_an_in_memory_fleet_can_be_entered_twice() -> None:
    fleet = InMemoryFleet()
    for rate in (2, 3):
        with fleet:
            assert fleet.push("app", {"rate": rate}).epoch == rate - 1


def test_only_the_outermost_block_closes(tars_fleet: InMemoryFleet) -> None:
    with Fleet() as fleet:
        with fleet:
            keys = fleet.keys
        assert fleet.open().keys is keys
    fleet.close()
    with pytest.raises(NotOpenError):
        fleet.refresh()


def test_close_reaches_views_keys_and_waiting_threads(tars_fleet: InMemoryFleet) -> None:
    with ThreadPoolExecutor() as executor:
        with Fleet() as fleet:
            view, keys = fleet.for_readers(), fleet.keys
            waiting = executor.submit(fleet.wait_for_news, fleet.wait_for_news())
            wait_until(waiting.running)
        for use in (view.refresh, lambda: keys.add("bob", "ab" * 32), lambda: waiting.result(60)):
            with pytest.raises(NotOpenError):
                use()


@pytest.mark.parametrize("field", ["broker", "fleet_key"])
def test_an_incomplete_config_names_the_missing_variable(tars_fleet: InMemoryFleet, field: str) -> None:
    config = dataclasses.replace(FleetConfig.from_env(), **{field: None})
    with pytest.raises(ConfigurationError) as caught:
        Fleet(config).open()
    assert caught.value.message == f"TARS_SETTINGS_{field.upper()} is not set"
    assert "tars-settings init" in caught.value.hint


def test_an_error_keeps_its_hint_when_pickled() -> None:
    error = pickle.loads(pickle.dumps(BrokerError("it failed", "try again")))
    assert (str(error), error.message, error.hint) == ("it failed: try again", "it failed", "try again")


def test_close_reaches_waiting_tasks(tars_fleet: InMemoryFleet) -> None:
    async def main() -> None:
        with Fleet() as fleet:
            task = asyncio.create_task(fleet.wait_for_news_async(fleet.wait_for_news()))
            await asyncio.sleep(0)  # Lets the task start.
        with pytest.raises(NotOpenError):
            await asyncio.wait_for(task, 60)

    asyncio.run(main())


def test_a_rollout_continues_after_its_fleet_is_reopened(tars_fleet):
    class Pump(Settings, service="pump"):
        rate: int = 1

    tars_fleet.join(Pump, instance="canary")
    other = tars_fleet.join(Pump, instance="other")
    with Fleet() as fleet:

        def reopen(progress):
            if progress.bake_left_s is not None:
                fleet.close()
                fleet.open()

        assert fleet.roll_out("pump", {"rate": 7}, canary=["canary"], bake_s=0, on_progress=reopen).is_ok
    assert other.current.rate == 7
