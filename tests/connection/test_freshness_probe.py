"""The freshness probe (PROTOCOL rule R7), against servers that exist only in the test."""

from types import SimpleNamespace

import pytest

from tars_settings.connection import freshness_probe
from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.freshness_probe import FreshnessGuard, ProbeResult, probe, watch
from tars_settings.connection.runtime import Runtime
from tars_settings.errors import BrokerError, LoginRefusedError
from tars_settings.protocol.events import Disconnected, Publish, PublishDenied, Received, Subscribed
from tars_settings.protocol.names import Topics

TOPICS = Topics("system/config")
SERVER = BrokerAddress.parse("mqtt://one.invalid,two.invalid").hosts[0]
MQTT_3_SESSION = SimpleNamespace(server=SERVER, is_mqtt_3=True)


class Session:
    """A transport whose server behaves as the word *kind* says."""

    def __init__(self, kind, will, clock):
        self.server, self.kind, self.will, self.clock = SERVER, kind, will, clock
        self.events, self.published, self.subscriptions = [], [], 0
        self.is_open = False

    def open(self, timeout_s):
        if self.kind == "refuses the will":
            raise LoginRefusedError("not authorized")
        self.is_open = True

    def close(self):
        self.is_open = False

    def subscribe(self, topics):
        assert self.is_open
        self.subscriptions += 1
        if self.kind == "hangs" or (self.kind == "hangs later" and self.published):
            return
        self.events.append(Subscribed(tuple(topics), tuple(topics) if self.kind == "denies reads" else ()))
        if self.published and self.subscriptions >= {"fresh": 2, "late echo": 2, "slow": 4}.get(self.kind, 99):
            self.events.append(Received(*self.published[-1], retained=True))
            if self.kind == "late echo":
                self.events.append(Received(*self.published[-1]))

    def publish(self, topic, payload):
        self.published.append((topic, payload))
        echo = [Received(topic, payload)]
        self.events += {
            "fresh": echo,
            "slow": echo,
            "stale": echo,
            "drops": [Disconnected("not authorized")],
            "denies writes": [PublishDenied(topic, "not authorized")],
            "other messages": [Received(topic, b"other", retained=True), Received("other", payload, retained=True)],
        }.get(self.kind, [])

    def poll(self, timeout_s):
        events, self.events = self.events, []
        self.clock.now_s += 0 if events else timeout_s + 1e-6
        return events


@pytest.fixture
def script(monkeypatch):
    """Return a runtime whose sessions have the given kinds in turn, and the list of its sessions."""
    clock = SimpleNamespace(now_s=100.0)
    monkeypatch.setattr(freshness_probe, "time", SimpleNamespace(monotonic=lambda: clock.now_s))

    def script(*kinds):
        sessions = []

        def transport(server, client_id, will):
            sessions.append(Session(kinds[len(sessions)], will, clock))
            return sessions[-1]

        return Runtime(transport=transport), sessions

    return script


def scopes_of(sessions):
    return [next(it for it in ("stt", "tts", "llm") if it in session.will.topic) for session in sessions]


@pytest.mark.parametrize(
    ("kind", "verdict", "reads"),
    [
        ("fresh", ProbeResult.FRESH, 1),
        ("late echo", ProbeResult.FRESH, 1),
        ("slow", ProbeResult.FRESH, 3),
        ("stale", ProbeResult.STALE, len(freshness_probe.PAUSES_S)),
        ("silent", ProbeResult.ABSENT, len(freshness_probe.PAUSES_S)),
        ("other messages", ProbeResult.ABSENT, len(freshness_probe.PAUSES_S)),
        ("denies reads", ProbeResult.ABSENT, 1),
        ("denies writes", ProbeResult.ABSENT, 1),
    ],
)
def test_a_probe_reads_until_the_verdict_is_certain_and_leaves_nothing(script, kind, verdict, reads):
    runtime, sessions = script(kind)
    assert probe(SERVER, runtime, TOPICS, "stt") is verdict
    [session] = sessions
    (topic, payload), deletion = session.published
    assert payload
    assert (deletion, session.will) == ((topic, b""), Publish(topic, b""))
    assert (session.subscriptions, session.is_open) == (1 + reads, False)


@pytest.mark.parametrize("kind", ["drops", "refuses the will"])
def test_only_two_failed_sessions_count_as_a_denial(script, kind):
    runtime, sessions = script(kind, "fresh", kind, kind)
    assert probe(SERVER, runtime, TOPICS, "stt") is ProbeResult.FRESH
    assert probe(SERVER, runtime, TOPICS, "stt") is ProbeResult.ABSENT
    assert len({session.will.topic for session in sessions}) == 4


@pytest.mark.parametrize("kind", ["hangs", "hangs later"])
def test_a_server_that_acknowledges_no_subscription_is_an_error(script, kind):
    with pytest.raises(BrokerError, match=r"one\.invalid:1883 is not responding"):
        probe(SERVER, script(kind)[0], TOPICS, "stt")


def test_a_reader_has_no_will_that_would_delete_the_probe(script):
    runtime, sessions = script("fresh")
    with watch(SERVER, runtime, "topic", is_publisher=False):
        assert (sessions[0].will, sessions[0].subscriptions) == (None, 1)


@pytest.mark.parametrize(("server", "is_mqtt_3"), [(BrokerAddress.parse("mqtt://one.invalid"), True), (SERVER, False)])
def test_a_single_server_and_one_with_mqtt_5_are_not_probed(script, server, is_mqtt_3):
    runtime, sessions = script()
    guard = FreshnessGuard(runtime, TOPICS, lambda: ["stt"])
    guard.check(SimpleNamespace(server=server, is_mqtt_3=is_mqtt_3))
    assert (sessions, guard.has_probed, guard.unchecked) == ([], False, None)


def test_the_scope_that_allowed_a_probe_is_tried_first(script):
    runtime, sessions = script("denies writes", "fresh", "stale", "silent")
    guard = FreshnessGuard(runtime, TOPICS, lambda: ["stt", "tts", "llm"])
    guard.check(MQTT_3_SESSION)
    assert (guard.has_probed, guard.unchecked) == (True, None)
    with pytest.raises(BrokerError, match=r"one\.invalid:1883 is stale"):
        guard.check(MQTT_3_SESSION)
    with pytest.raises(BrokerError, match="does not deliver new messages"):
        guard.check(MQTT_3_SESSION)
    assert scopes_of(sessions) == ["stt", "tts", "tts", "tts"]


def test_a_server_that_denies_every_probe_is_used_with_one_warning(script, caplog):
    runtime, sessions = script("denies reads", "denies reads", "fresh")
    guard = FreshnessGuard(runtime, TOPICS, lambda: ["stt"])
    guard.warn_if_unchecked()
    assert not caplog.messages
    guard.check(MQTT_3_SESSION, ["llm", "tts", "llm"])
    assert (scopes_of(sessions), guard.unchecked) == (["llm", "tts"], SERVER)
    guard.warn_if_unchecked()
    guard.warn_if_unchecked()
    [warning] = caplog.messages
    assert TOPICS.probe("+", "+") in warning
    guard.check(MQTT_3_SESSION)
    assert guard.unchecked is None
