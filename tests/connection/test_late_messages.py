"""Reads are complete on a broker that sends retained messages late, and never wait on one that does not."""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from random import Random
from unittest.mock import patch

import pytest

from tars_settings import Fleet, fetch
from tars_settings.cli import app
from tars_settings.cli.commands import doctor
from tars_settings.connection.runtime import use_runtime
from tars_settings.progress import use_display
from tests.connection.sites import FLEET_KEY, JOBS, RATES, RUNTIME, Site, answer, follow_until, open_fleet, open_site
from tests.support.brokers import Mosquitto
from tests.support.command_line import TOPICS, Person, SttSettings
from tests.support.late_broker import (
    LateBroker,
    Match,
    Order,
    in_order,
    long_pauses,
    slow_lookups,
    slow_wildcards,
    trailing_journals,
    trickle,
)

pytestmark = pytest.mark.usefixtures("short_waits")

ORDERS = (slow_wildcards, slow_lookups, trickle, trailing_journals)
SEEDS = range(2)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with open_site(tmp_path) as site:
        yield site


@pytest.fixture(scope="module")
def shared_site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """A site with running workers, for tests that change nothing."""
    with open_site(tmp_path_factory.mktemp("site")) as site:
        site.start_workers()
        (site.directory / "desired.json").write_text('{"stt-worker": {"silence_s": 2}}')
        yield site


def with_orders(*default: Order, release: Sequence[Order] = ORDERS) -> pytest.MarkDecorator:
    """Run a test with one seed of the *default* orders, and before a release with all orders and seeds."""
    cases = []
    for order in dict.fromkeys((*default, *release)):
        for seed in SEEDS:
            marks = () if order in default and seed == 0 else pytest.mark.release
            cases.append(pytest.param(order, seed, marks=marks, id=f"{order.__name__}-{seed}"))
    return pytest.mark.parametrize(("order", "seed"), cases)


def late_notes(output: str) -> list[str]:
    return [line for line in output.splitlines() if re.search(r" late\b", line)]


# Commands that only read

READS = (
    "status --json",
    "status stt-worker --json",
    "get stt-worker log_level",
    "list --json",
    "list stt-worker --json",
    "explain stt-worker log_level --json",
    "history --json",
    "schema",
    "apply {site.directory}/desired.json --prune-unlisted --dry-run",
    "push stt-worker silence_s=2 --dry-run",
    "keys list",
)
BACKUPS = ("export -", "list --save -")


def assert_same_answer(site: Site, command: str, late: LateBroker) -> None:
    exit_code, output = answer(site, command)
    assert exit_code in (0, 4), output
    with late.serving(site.url):
        assert answer(site, command) == (exit_code, output)


@with_orders(slow_lookups, trickle)
@pytest.mark.parametrize("command", READS + BACKUPS)
def test_a_command_answers_as_on_an_ordered_broker(shared_site: Site, command: str, order: Order, seed: int) -> None:
    assert_same_answer(shared_site, command, LateBroker(order, seed))


@with_orders(slow_lookups)
def test_check_answers_as_on_an_ordered_broker(shared_site: Site, order: Order, seed: int) -> None:
    assert_same_answer(shared_site, "check tests.support.command_line:SttSettings", LateBroker(order, seed))


@with_orders(slow_wildcards, trickle)
def test_watch_starts_with_all_workers(shared_site: Site, order: Order, seed: int) -> None:
    interrupt = patch.object(Fleet, "wait_for_news", side_effect=KeyboardInterrupt)
    with LateBroker(order, seed).serving(shared_site.url), interrupt:
        assert shared_site.new_host().read("watch") == {"workers": 4}


def test_an_overtaken_read_waits_for_one_quiet_second(shared_site: Site) -> None:
    with LateBroker(slow_wildcards).serving(shared_site.url) as late:
        shared_site.new_host().type("status")
    assert late.longest_silence_s == pytest.approx(1, abs=0.1)


@with_orders(trailing_journals, release=())
def test_fetch_returns_a_value_that_trails_the_trust_document(site: Site, order: Order, seed: int) -> None:
    with LateBroker(order, seed).serving(site.url) as late:
        assert site.fetch_rates() == RATES
    site.ann.type("push", "job-a", "rate=8", "--force")
    with late.serving(site.url):
        assert site.fetch_rates() == RATES | {"job-a": 8}
    assert late.longest_silence_s < 0.5


@with_orders(slow_wildcards, trickle)
@pytest.mark.parametrize("servers", [1, 2])
def test_doctor_only_adds_a_passing_note(shared_site: Site, servers: int, order: Order, seed: int) -> None:
    url = shared_site.url if servers == 1 else shared_site.url_of_two_servers
    with patch.dict(os.environ, TARS_SETTINGS_BROKER=url), use_runtime(url, RUNTIME):
        _, expected = answer(shared_site, "doctor --json")
        with LateBroker(order, seed).serving(url):
            exit_code, output = answer(shared_site, "doctor --json")
    assert exit_code == 0, output
    notes = late_notes(output)
    assert [line for line in output.splitlines() if line not in notes] == expected.splitlines()
    assert len(notes) == 1
    assert "max_online_messages" in notes[0]
    assert "retainer.delivery_rate" in notes[0]


@with_orders(slow_wildcards, slow_lookups)
def test_doctor_names_exactly_the_pushes_that_a_server_lacks(shared_site: Site, order: Order, seed: int) -> None:
    with Mosquitto(options=["set_tcp_nodelay true"]) as other:
        for topic, payload in shared_site.broker.retained().items():
            if "/job-c/" not in topic:
                other.publish(topic, payload)
        url = f"{shared_site.url},127.0.0.1:{other.port}"
        with (
            patch.dict(os.environ, TARS_SETTINGS_BROKER=url),
            patch.object(doctor, "_find_unshared", return_value=[]),  # These two wait for silence in real time.
            patch.object(doctor, "_check_responses", return_value=[]),
            LateBroker(order, seed).serving(url),
        ):
            output = shared_site.new_host().run("doctor", "--json").output
    assert re.findall(r"(\d+) lacks (.*?)\.", output) == [(str(other.port), "the latest pushes to job-c")]


# Pushes


@with_orders(slow_wildcards, trickle)
def test_a_push_is_validated_and_acknowledged_by_all_workers(site: Site, order: Order, seed: int) -> None:
    lives = site.start_workers()
    journals = site.broker.retained(TOPICS.journal("+", "+"))
    with LateBroker(order, seed).serving(site.url):
        assert "unlucky" in site.new_host().type("push", "stt-worker", "silence_s=9", exit_code=1)
        assert site.broker.retained(TOPICS.journal("+", "+")) == journals
        assert "3 of 3" in site.new_host().type("push", "stt-worker", "silence_s=2")
    assert [live.current.silence_s for live in lives] == [2, 2, 2]


@with_orders(slow_lookups)
def test_a_push_keeps_the_earlier_values_of_its_journal(site: Site, order: Order, seed: int) -> None:
    with LateBroker(order, seed).serving(site.url):
        site.new_host().type("push", "stt-worker", "silence_s=2", "--force")
    with patch.dict(os.environ, site.workers.environment("new")):
        settings = fetch(SttSettings, 30)
    assert (settings.vad_threshold, settings.silence_s) == (0.7, 2)


@with_orders(slow_wildcards)
def test_a_canary_rollout_finds_its_workers(site: Site, order: Order, seed: int) -> None:
    lives = site.start_workers()
    with LateBroker(order, seed).serving(site.url):
        site.new_host().type("push", "stt-worker", "silence_s=2", "--canary", "kitchen", "--bake", "0.1s")
    assert [live.current.silence_s for live in lives] == [2, 2, 2]


@with_orders(slow_lookups)
def test_a_rollback_restores_the_previous_value(site: Site, order: Order, seed: int) -> None:
    lives = site.start_workers()
    revision = next(it["epoch"] for it in site.ann.read("history", "stt-worker") if it["scope"] == "stt-worker")
    with LateBroker(order, seed).serving(site.url):
        assert "3 of 3" in site.new_host().type("rollback", "stt-worker", revision)
    assert [live.current.vad_threshold for live in lives] == [0.6, 0.6, 0.6]


# What cannot be undone

TAKEOVERS = ("keys remove ben", "keys add ben {site.bens_key} stt-worker")
IRREVERSIBLE = (*BACKUPS, *TAKEOVERS, "keys revoke ben", "keys rotate read --finish")


@with_orders(long_pauses, release=())
@pytest.mark.parametrize("command", BACKUPS)
def test_a_backup_outlasts_long_pauses(shared_site: Site, command: str, order: Order, seed: int) -> None:
    assert_same_answer(shared_site, command, LateBroker(order, seed))


@pytest.mark.parametrize("disconnect_at_s", [0.2, 1.0, 2.0, 4.0])
def test_a_backup_waits_again_after_a_failover(shared_site: Site, disconnect_at_s: float) -> None:
    expected = shared_site.new_host().read("export", "-")
    url = shared_site.url_of_two_servers
    with patch.dict(os.environ, TARS_SETTINGS_BROKER=url), LateBroker(long_pauses).serving(url) as late:
        late.disconnect_at_s = disconnect_at_s
        assert shared_site.new_host().read("export", "-") == expected
    assert late.connections == 2


@with_orders(long_pauses)
@pytest.mark.parametrize("command", TAKEOVERS)
def test_values_outlive_their_operators_permission(site: Site, command: str, order: Order, seed: int) -> None:
    with LateBroker(order, seed).serving(site.url):
        exit_code, output = answer(site, command)
    assert exit_code == 0, output
    assert site.fetch_rates() == RATES
    assert "in the meantime" not in output


@with_orders(long_pauses)
def test_removing_an_operator_names_all_their_services(site: Site, order: Order, seed: int) -> None:
    with LateBroker(order, seed).serving(site.url):
        output = site.new_host().type("keys", "remove", "ben")
    assert re.findall(r"job-\w", output) == list(JOBS)


@with_orders(long_pauses)
def test_a_revocation_lists_all_lost_values(site: Site, order: Order, seed: int) -> None:
    with LateBroker(order, seed).serving(site.url):
        lost = site.new_host().read("keys", "revoke", "ben")
    assert sorted(value["scope"] for value in lost) == list(JOBS)


@with_orders(long_pauses)
def test_a_rotation_encrypts_all_values_with_the_new_key(site: Site, order: Order, seed: int) -> None:
    site.ann.type("keys", "rotate", "read")
    with LateBroker(order, seed).serving(site.url):
        both_keys = site.new_host().read("keys", "rotate", "read", "--finish")["environment"][FLEET_KEY]
    assert site.fetch_rates(**{FLEET_KEY: both_keys.partition(",")[0]}) == RATES


@pytest.mark.parametrize("command", IRREVERSIBLE)
def test_what_cannot_be_undone_shows_that_it_waits_for_four_quiet_seconds(site: Site, command: str) -> None:
    late, steps = LateBroker(slow_wildcards), []

    @contextmanager
    def note_long_wait(description: str) -> Iterator[None]:
        before_s = late.longest_silence_s
        yield
        if before_s < 2 < late.longest_silence_s:
            steps.append(description)

    site.ann.type("keys", "rotate", "read")
    with late.serving(site.url), patch.object(app, "use_display", lambda _: use_display(note_long_wait)):
        exit_code, output = answer(site, command)
    assert exit_code == 0, output
    assert late.longest_silence_s == pytest.approx(4, abs=0.1)
    assert any(step.startswith("Waiting") for step in steps), steps


# A fleet that stays open


@with_orders(slow_lookups, trickle)
def test_an_open_fleet_reads_what_it_missed_while_disconnected(site: Site, order: Order, seed: int) -> None:
    with LateBroker(order, seed).serving(site.url) as late, open_fleet(site.new_host()) as fleet:
        with late.paused(), use_runtime(site.url, RUNTIME):
            site.workers.join("kitchen")
            site.workers.join("hall")
            with open_fleet(Person("ben", site.directory, site.ann.fleet)) as other:
                other.push("job-new", {"rate": 8}, force=True, timeout_s=0)
            late.disconnect_at_s = late.now_s
        follow_until(fleet, lambda: late.connections == 2 and fleet.session.client.state == "ready")

        assert [worker.is_online for worker in fleet.workers()] == [True, True]
        assert {*JOBS, "job-new"} <= set(fleet.snapshot().scopes())
        assert not fleet.problems


def test_an_open_fleet_waits_again_for_a_backup_after_a_reconnect(shared_site: Site) -> None:
    with LateBroker(slow_wildcards).serving(shared_site.url) as late, open_fleet(shared_site.new_host()) as fleet:
        backup = fleet.export()
        late.disconnect_at_s = late.now_s
        follow_until(fleet, lambda: late.connections == 2 and fleet.session.client.state == "ready")
        late.longest_silence_s = 0.0
        assert fleet.export() == backup
    assert late.longest_silence_s == pytest.approx(4, abs=0.1)


# Ordered brokers


@pytest.mark.parametrize("command", [*READS, *BACKUPS, "doctor"])
def test_no_read_waits_on_an_ordered_broker(shared_site: Site, command: str) -> None:
    assert_same_answer(shared_site, command, ordered := LateBroker(in_order))
    assert ordered.longest_silence_s < 0.5


def test_no_change_of_keys_waits_on_an_ordered_broker(site: Site) -> None:
    with LateBroker(in_order).serving(site.url) as ordered:
        site.new_host().type("keys", "add", "ben", site.bens_key, "job-a")
        site.new_host().type("keys", "revoke", "ben")
        site.ann.type("keys", "rotate", "read")
        site.new_host().type("keys", "rotate", "read", "--finish")
    assert ordered.longest_silence_s < 0.5


def test_a_broker_that_has_lost_the_trust_document_is_not_taken_to_be_late(site: Site) -> None:
    with LateBroker(in_order).serving(site.url) as ordered:
        site.broker.forget(TOPICS.trust)
        site.ann.type("export", "-")
        site.broker.forget(TOPICS.trust)
        assert not late_notes(site.ann.type("doctor"))
    assert ordered.longest_silence_s < 0.5


@pytest.mark.parametrize("retain", [True, False], ids=["retained", "live"])
def test_messages_of_other_programs_under_the_prefix_change_nothing(site: Site, retain: bool) -> None:
    def with_foreign_messages(matches: Sequence[Match], random: Random) -> Iterator[float]:
        for name in ("Alarm", "stt-worker", "volume"):
            site.broker.publish(f"{TOPICS.prefix}/{name}", b"{}", retain=retain)
        return in_order(matches, random)

    commands = ("list --json", "export -", "doctor")
    expected = [answer(site, command) for command in commands]
    with LateBroker(with_foreign_messages).serving(site.url) as ordered:
        assert [answer(site, command) for command in commands] == expected
    assert ordered.longest_silence_s < 0.5
