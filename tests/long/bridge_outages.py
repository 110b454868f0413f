"""Outages in which the mosquitto pair of docs/run/high-availability.rst relies on `watch`. Run by `tox -e brokers`.

The trials mostly wait, so run them concurrently. They print how long the repairs take. Unless a trial names a host,
each push comes from a new one, so no operator can restore it.
"""

import shlex
import time
from pathlib import Path

import pytest

from tests.docs.reader import DOCS, read_blocks
from tests.support.certificates import Authority
from tests.support.clusters import Cluster, Link, add_standby, bridged_mosquittos, secure_mosquitto
from tests.support.failover_trial import IDLE_SERVICE, SERVICE, Trial
from tests.support.watch_service import WatchService

pytestmark = [pytest.mark.timeout(600), pytest.mark.new_interpreter]

GATEWAY = "pi-1"
UNATTENDED_SCOPES = (IDLE_SERVICE, f"{SERVICE}@{GATEWAY}")
"""No running worker follows these scopes while the gateway is offline."""
BROKERS = {"one": 0, "two": 1}
METERED_ON = (0, 1, 1)
"""The only server of each metered worker. Both servers keep a worker while the gateway is offline."""
PARTITION_S = 95.0
"""Longer than the delay of any rebroadcast, so that none from before the outage repairs it by chance."""
HANG_S = 135.0
"""Longer than the bridge takes to give up on a silent broker: twice its default keepalive."""
SWAP_S = 8.0
"""Lets the brokers swap their messages unobserved. A command that reads meanwhile can hide the loss."""
WINDOW_S = 60.0
"""The time in which the page says that the brokers agree again."""


def push_to_unattended_scopes(trial: Trial, first: int = 0, *, writer: int = 0) -> None:
    for scope in UNATTENDED_SCOPES:
        trial.push(scope, first, writer=writer)


def take_gateway_offline(trial: Trial) -> None:
    """Leave old values on both brokers and in the gateway's cache, and stop the gateway."""
    trial.wait_until_settled()
    trial.wait_until_redundant()
    push_to_unattended_scopes(trial)
    trial.wait_until_settled()
    trial.stop_worker(GATEWAY)
    trial.measure_repair(WINDOW_S)


def assert_fleet_recovers(trial: Trial) -> None:
    """Check that both brokers get every push within the window, keep it through later pushes, and deliver it."""
    print(f"repaired after {trial.measure_repair(WINDOW_S):.0f} s")
    trial.start_worker(GATEWAY)
    trial.wait_until_listed()
    trial.wait_until_settled()
    for first in BROKERS.values():
        push_to_unattended_scopes(trial, first)
        trial.measure_repair(WINDOW_S)
    trial.wait_until_settled()
    trial.wait_until_redundant()


@pytest.mark.parametrize("push_on", BROKERS)
@pytest.mark.parametrize("watch_on", BROKERS)
def test_pushes_during_a_partition_survive(watch_on: str, push_on: str, tmp_path: Path) -> None:
    link = Link()
    with (
        bridged_mosquittos(tmp_path, link) as cluster,
        Trial(cluster, tmp_path, workers=2) as trial,
        WatchService(cluster, trial.fleet_key, tmp_path, BROKERS[watch_on]),
    ):
        take_gateway_offline(trial)
        link.cut()
        push_to_unattended_scopes(trial, BROKERS[push_on])
        trial.push(SERVICE, BROKERS[push_on])
        push_to_unattended_scopes(trial, 1 - BROKERS[push_on], writer=1)
        time.sleep(PARTITION_S)
        link.repair()
        assert_fleet_recovers(trial)


@pytest.mark.parametrize("watch_on", BROKERS)
def test_pushes_during_a_partition_survive_if_only_watch_rebroadcasts(watch_on: str, tmp_path: Path) -> None:
    link = Link()
    with (
        bridged_mosquittos(tmp_path, link) as cluster,
        Trial(cluster, tmp_path, workers=3, metered_on=METERED_ON) as trial,
        WatchService(cluster, trial.fleet_key, tmp_path, BROKERS[watch_on]),
    ):
        take_gateway_offline(trial)
        link.cut()
        for writer, first in enumerate(BROKERS.values()):
            push_to_unattended_scopes(trial, first, writer=writer)
            trial.push(SERVICE, first, writer=writer)
        time.sleep(PARTITION_S)
        link.repair()
        time.sleep(SWAP_S)
        assert_fleet_recovers(trial)


def test_metered_workers_restore_journals_and_schemas_after_both_brokers_are_wiped(tmp_path: Path) -> None:
    with (
        bridged_mosquittos(tmp_path) as cluster,
        Trial(cluster, tmp_path, workers=3, metered_on=METERED_ON) as trial,
    ):
        trial.wait_until_settled()
        trial.wait_until_redundant()
        trial.push(SERVICE)
        trial.wait_until_settled()
        for node in cluster.nodes:
            node.kill()
        for node in cluster.nodes:
            node.start()
        trial.measure_repair(WINDOW_S)
        trial.wait_until_schema_is_served()


def test_pushes_with_one_key_on_both_sides_of_a_partition_survive(tmp_path: Path) -> None:
    link = Link()
    with (
        bridged_mosquittos(tmp_path, link) as cluster,
        Trial(cluster, tmp_path, workers=2) as trial,
        WatchService(cluster, trial.fleet_key, tmp_path),
    ):
        take_gateway_offline(trial)
        link.cut()
        for first in BROKERS.values():
            push_to_unattended_scopes(trial, first)
        link.repair()
        assert_fleet_recovers(trial)


def test_a_push_that_watch_never_saw_returns_with_the_host_that_made_it(tmp_path: Path) -> None:
    link = Link()
    with (
        bridged_mosquittos(tmp_path, link) as cluster,
        Trial(cluster, tmp_path, workers=2) as trial,
        WatchService(cluster, trial.fleet_key, tmp_path),
    ):
        take_gateway_offline(trial)
        link.cut()
        trial.push(IDLE_SERVICE, BROKERS["two"], host="laptop")
        cluster.nodes[BROKERS["two"]].restart()
        link.repair()
        trial.wait_until_redundant()
        with pytest.raises(AssertionError, match="has lost"):
            trial.assert_nothing_is_lost()
        trial.operator("laptop").type("history")
        assert_fleet_recovers(trial)


def test_pushes_during_a_long_hang_of_the_standby_survive(tmp_path: Path) -> None:
    with (
        bridged_mosquittos(tmp_path) as cluster,
        Trial(cluster, tmp_path, workers=2) as trial,
        WatchService(cluster, trial.fleet_key, tmp_path),
    ):
        take_gateway_offline(trial)
        cluster.nodes[1].pause()
        push_to_unattended_scopes(trial)
        time.sleep(HANG_S)
        cluster.nodes[1].resume()
        time.sleep(SWAP_S)
        # The ID of the bridge ends with the name of its connection.
        assert cluster.nodes[1].log.count(".two (") > 1, "the bridge has outlasted the hang"
        assert_fleet_recovers(trial)


@pytest.mark.parametrize("is_watch_killed", [False, True], ids=["watch runs", "watch is killed too"])
def test_an_old_cache_does_not_undo_pushes_after_both_brokers_are_wiped(is_watch_killed: bool, tmp_path: Path) -> None:
    with (
        bridged_mosquittos(tmp_path) as cluster,
        Trial(cluster, tmp_path, workers=2) as trial,
        WatchService(cluster, trial.fleet_key, tmp_path) as watch,
    ):
        take_gateway_offline(trial)
        laptop = trial.operator("laptop")
        laptop.type("history")
        push_to_unattended_scopes(trial)
        trial.measure_repair(WINDOW_S)
        if is_watch_killed:
            watch.kill()
        for node in cluster.nodes:
            node.kill()
        if is_watch_killed:
            watch.start()  # It finds no broker.
        for node in cluster.nodes:
            node.start()
        laptop.type("history")
        assert_fleet_recovers(trial)
        assert "secret" not in watch.log
        assert trial.fleet_key not in watch.log


def test_the_procedure_keeps_the_settings_of_an_existing_fleet(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    first_step, *_, last_step = read_blocks(DOCS / "run/high-availability.rst", "Set up the pair")
    with (
        secure_mosquitto(Authority(tmp_path).issue()) as one,
        Trial(Cluster([one], one.url), tmp_path, workers=2) as trial,
    ):
        trial.wait_until_settled()
        trial.push(SERVICE)
        trial.push(IDLE_SERVICE)
        # Separate hosts, because a host that kept its cache would restore the settings without the file.
        trial.operator("exporter").type(*shlex.split(first_step.text)[1:])
        with add_standby(one) as cluster:
            trial.move_to(cluster)
            with WatchService(cluster, trial.fleet_key, tmp_path):
                trial.operator("importer").type(*shlex.split(last_step.text)[1:])
                trial.wait_until_redundant()
                trial.measure_repair(WINDOW_S)
                trial.wait_until_listed()
                trial.wait_until_settled()


def test_the_fleet_works_and_fails_over_while_watch_is_stopped(tmp_path: Path) -> None:
    with (
        bridged_mosquittos(tmp_path) as cluster,
        Trial(cluster, tmp_path, workers=2) as trial,
        WatchService(cluster, trial.fleet_key, tmp_path) as watch,
    ):
        trial.wait_until_settled()
        trial.use_new_hosts()
        watch.stop()
        for node in cluster.nodes:
            trial.wait_until_redundant()
            assert trial.measure_failover(node.kill) is not None
            trial.use_new_hosts()
            node.start()
        trial.wait_until_redundant()

        watch.start()  # Its cache is now outdated.
        watch.wait_until_ready()
        trial.measure_repair(WINDOW_S)
        trial.wait_until_settled()
