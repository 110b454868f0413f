"""The statuses of pods expire on a real broker, and no other message does (H10)."""

import pytest

from tars_settings import join
from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection
from tars_settings.fleet.observer.stale_statuses import MAX_SILENCE_S
from tars_settings.protocol import status
from tars_settings.protocol.events import Received
from tests.support.pods import App, list_alarms
from tests.support.servers import refuse_mqtt_5
from tests.support.waiting import wait_until

pytestmark = pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")  # The proxy has a thread.
STATUSES = "system/config/app/_status/"


def stored_names(broker):
    return {topic.removeprefix(STATUSES) for topic in broker.retained(f"{STATUSES}+")}


def read_intervals(broker):
    """Return the expiry interval of each retained message that has one."""
    topics, intervals = set(broker.retained()), {}
    connection = Connection(BrokerAddress.parse(broker.url), "reader")
    connection.open(30)
    connection.subscribe(["#"])
    while not topics.issubset(intervals):
        intervals |= {it.topic: it.expiry_s for it in connection.poll(1) if isinstance(it, Received)}
    connection.close()
    return {topic.removeprefix(STATUSES): seconds for topic, seconds in intervals.items() if seconds}


def test_a_will_and_a_crash_report_expire_on_the_broker_and_in_an_open_fleet(
    broker, operator, start_worker, monkeypatch
):
    monkeypatch.setattr(status, "OFFLINE_POD_LIFETIME_S", 2)
    monkeypatch.setenv("TARS_SETTINGS_DEPLOYMENT", "web")
    killed = start_worker(App, "a")
    with join(App) as crashed:
        wait_until(lambda: list_alarms(operator) == {"web~a": False, "web~pi-3": False})
        killed.kill()
        crashed.__exit__(ValueError, ValueError(), None)
    wait_until(lambda: stored_names(broker) == {"web~0"})
    wait_until(lambda: list_alarms(operator) == {"web~0": True})


def test_only_an_unfrozen_pod_sets_an_interval_and_it_outlasts_a_silence(broker, start_worker):
    start_worker(App, "a", TARS_SETTINGS_DEPLOYMENT="web")
    start_worker(App, "frozen", TARS_SETTINGS_DEPLOYMENT="web", TARS_SETTINGS_FOLLOW="no")
    start_worker(App, "host")
    wait_until(lambda: stored_names(broker) == {"web~0", "web~a", "web~frozen", "host"})
    intervals = read_intervals(broker)
    assert list(intervals) == ["web~a"]
    assert intervals["web~a"] > MAX_SILENCE_S


@pytest.mark.parametrize(("deployment", "name"), [("web", "web~a"), ("", "a")], ids=["pod on MQTT 3.1.1", "host"])
def test_other_wills_stay(broker, operator, start_worker, deployment, name):
    with refuse_mqtt_5(broker.port) as port:
        url = f"mqtt://127.0.0.1:{port}" if deployment else broker.url
        worker = start_worker(App, "a", TARS_SETTINGS_DEPLOYMENT=deployment, TARS_SETTINGS_BROKER=url)
        wait_until(lambda: list_alarms(operator) == {name: False})
        worker.kill()
        wait_until(lambda: list_alarms(operator)[name])
    assert read_intervals(broker) == {}
