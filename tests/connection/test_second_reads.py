"""A broker drops part of a read, but delivers its marker. Only a second read shows that (R8, R10)."""

import math
from itertools import count

import pytest

from tars_settings import Status
from tars_settings.fleet.observer import operator_client
from tars_settings.protocol.crypto import Cipher
from tars_settings.protocol.status import encode_status
from tests.connection.sites import JOBS, RATES, answer, open_fleet, open_site
from tests.support.command_line import TOPICS, Person
from tests.support.large_reads import retain
from tests.support.late_broker import LateBroker

pytestmark = pytest.mark.usefixtures("short_waits")

DROPPED = math.inf
LATE_S = 0.3
JOURNALS, SCHEMAS, STATUSES = TOPICS.journal("+", "+"), TOPICS.schema("+", "+"), TOPICS.status("+", "+")
GATEWAYS = 60
ERROR = "has dropped messages"


@pytest.fixture
def site(tmp_path, monkeypatch):
    """A fleet that counts as large."""
    monkeypatch.setattr(operator_client, "MIN_LARGE_READ", 30)
    with open_site(tmp_path) as site:
        with open_fleet(site.ann) as fleet:
            site.config = fleet.config
        retain(site.config, statuses(site, range(GATEWAYS)))
        yield site


def statuses(site, numbers):
    cipher, status = Cipher(site.config.fleet_key, TOPICS), encode_status(Status("offline", schemas=("0" * 32,)))
    topics = [TOPICS.status("stt-worker", f"gateway-{number}") for number in numbers]
    return {topic: cipher.encrypt(topic, status) for topic in topics}


def has_statuses(matches):
    return any(match.topic_filter == STATUSES for match in matches)


# Backups and key changes


@pytest.fixture(params=[0, LATE_S], ids=["ordered", "late"])
def crowded(request):
    """A broker on which the statuses displace the journals of their packet."""

    def order(matches, _random):
        for match in matches:
            yield DROPPED if match.topic_filter == JOURNALS and has_statuses(matches) else request.param

    return LateBroker(order)


@pytest.fixture
def starved(monkeypatch):
    """A broker whose delivery rate is used up by the statuses, so that it serves no other wildcard."""

    def order(matches, _random):
        for match in matches:
            if match.is_wildcard:
                yield LATE_S if match.topic_filter == STATUSES else DROPPED
            else:
                yield 0

    read_marker = operator_client.OperatorClient._read_end_marker
    monkeypatch.setattr(operator_client.OperatorClient, "_read_end_marker", lambda client, _: read_marker(client, 1))
    return LateBroker(order)


@pytest.mark.parametrize("command", ["export -", "list --save - --reveal"])
def test_a_backup_has_the_services_that_statuses_have_displaced(site, crowded, command):
    expected = answer(site, command)
    assert JOBS[0] in expected[1]
    with crowded.serving(site.url):
        assert answer(site, command) == expected


def test_a_removal_keeps_and_counts_the_values_that_statuses_have_displaced(site, crowded):
    with crowded.serving(site.url):
        assert "Kept 4 values of 4 services." in site.new_host().type("keys", "remove", "ben")
    assert site.fetch_rates() == RATES


@pytest.mark.parametrize(
    "command",
    [
        "export {site.directory}/backup",
        "list --save {site.directory}/backup",
        "keys remove ben",
        "keys add ben {site.bens_key} stt-worker",
        "keys rotate read --finish",
    ],
)
def test_nothing_changes_if_the_broker_stops_serving_wildcards(site, starved, command):
    site.ann.type("keys", "rotate", "read")
    before = site.broker.retained()
    with starved.serving(site.url):
        exit_code, output = answer(site, command)
    assert (exit_code, ERROR in output) == (3, True)
    assert site.broker.retained() == before
    assert not (site.directory / "backup").exists()


def test_a_revocation_goes_ahead_with_a_warning(site, starved):
    with starved.serving(site.url):
        assert "ben may have pushed more values" in site.new_host().type("keys", "revoke", "ben")
    assert site.fetch_rates() == dict.fromkeys(JOBS, 0)


def test_a_broker_that_serves_no_wildcard_still_exports_the_cached_services(site):
    def without_wildcards(matches, _random):
        for match in matches:
            yield DROPPED if match.is_wildcard else 0

    expected = site.ann.type("export", "-")
    with LateBroker(without_wildcards).serving(site.url):
        assert site.ann.type("export", "-") == expected


def test_a_removal_counts_only_values_in_effect(site):
    site.ann.type("push", "job-a", "rate=8", "--force")
    with open_fleet(Person("ben", site.directory, site.ann.fleet)) as ben:
        ben.push("job-b", {}, unset=["rate"], force=True, timeout_s=0)
        ben.push("job-c@one", {"rate": 1, "size": 2}, force=True, timeout_s=0)
    assert site.ann.read("keys", "remove", "ben")["kept"] == {"job-c": 3, "job-d": 1}


# The head of a read


def keep_tail(size):
    """Return VerneMQ's order: its queue keeps the messages of a packet's last filters."""

    def order(matches, _random):
        for position in range(len(matches)):
            yield DROPPED if position < len(matches) - size else LATE_S

    return order


@pytest.mark.parametrize("command", ["status", "push stt-worker silence_s=2", "doctor"])
def test_a_command_fails_if_the_head_of_its_read_was_dropped(site, command):
    live = site.workers.join("kitchen")
    with LateBroker(keep_tail(GATEWAYS)).serving(site.url):
        exit_code, output = answer(site, command)
    assert (exit_code, ERROR in output) == (3, True)
    assert live.current.silence_s != 2


def test_a_revocation_goes_ahead_if_the_head_of_its_read_was_dropped(site):
    site.workers.join("kitchen")
    with LateBroker(keep_tail(GATEWAYS)).serving(site.url):
        output = site.new_host().type("keys", "revoke", "ben")
    assert "ben may have pushed more values" in output
    assert all(job in output for job in JOBS)
    assert site.fetch_rates() == dict.fromkeys(JOBS, 0)


def test_a_queue_that_drops_only_some_journals_is_noticed_too(site):
    site.workers.join("kitchen")
    with LateBroker(keep_tail(GATEWAYS + 4)).serving(site.url):
        assert ERROR in site.new_host().type("status", exit_code=3)


def test_a_fleet_whose_schemas_are_really_missing_raises_no_alarm(site):
    with LateBroker(keep_tail(1000)).serving(site.url):
        assert len(site.new_host().read("status")["workers"]) == GATEWAYS


# doctor


def run_doctor(site, hole, in_reads, after_read=lambda number: None):
    """Return doctor's exit code, and whether it blames the queue. Some of its reads lack *hole* statuses."""
    numbers = count(1)

    def order(matches, _random):
        dropped = []
        if has_statuses(matches):
            number = next(numbers)
            after_read(number)
            if number in in_reads:
                dropped = [match for match in matches if match.topic_filter == STATUSES][:hole]
        for match in matches:
            yield DROPPED if match in dropped else 0

    with LateBroker(order).serving(site.url):
        exit_code, output = answer(site, "doctor")
    return exit_code, ERROR in output


@pytest.mark.parametrize("in_reads", [{1}, {2}, {1, 2}])
def test_doctor_fails_if_either_read_has_a_hole(site, in_reads):
    assert run_doctor(site, 25, in_reads) == (3, True)


def test_doctor_allows_for_a_few_statuses_that_a_cluster_has_yet_to_store(site):
    assert run_doctor(site, 3, {1}) == (0, False)


def test_workers_that_come_and_go_do_not_fail_doctor(site):
    reads = []

    def replace_workers(number):
        reads.append(number)
        gone = dict.fromkeys(statuses(site, range(20 * number, 20 * number + 20)), b"")
        retain(site.config, gone | statuses(site, range(100 * number, 100 * number + 20)))

    assert run_doctor(site, 0, (), replace_workers) == (0, False)
    assert reads == [1, 2]


def test_doctor_reads_a_small_fleet_once(site, monkeypatch):
    monkeypatch.setattr(operator_client, "MIN_LARGE_READ", 2 * GATEWAYS)
    reads = []
    assert run_doctor(site, 0, (), reads.append) == (0, False)
    assert reads == [1]
