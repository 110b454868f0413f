"""Silence is no proof that the trust document is gone, and an outdated message is no forgery (R4, P2)."""

import pytest

from tars_settings.protocol.crypto import Signer
from tars_settings.protocol.events import Received, Subscribed
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.trust import TrustDocument
from tests.simulator.fleet import LEAVER, OPS, ROOT, WRITERS, sign_deltas, sign_trust
from tests.simulator.single_host import JOURNAL, new_host, start
from tests.simulator.world import SERVICE, START_UNIX_S, TOPICS, Host, Link
from tests.support.journals import TRUST, message

LEAVERS_JOURNAL = TOPICS.journal(SERVICE, LEAVER.key_id)
LEAVERS_PUSH = Delta(1, 0, values={"b": 1})


def removal(signer: Signer = ROOT) -> tuple[str, bytes]:
    """Return the trust document that removes the leaver."""
    writers = tuple(writer for writer in WRITERS if writer.key != LEAVER.public_key)
    return message(TOPICS.trust, [sign_trust(TrustDocument(2, ROOT.public_key, writers, START_UNIX_S), signer)])


@pytest.fixture
def host() -> Host:
    """A stopped worker that holds a value of each of two writers."""
    host = new_host()
    host.broker.publish(*message(LEAVERS_JOURNAL, [sign_deltas(LEAVER, LEAVERS_PUSH)]))
    host.disk = dict(host.broker.retained)
    return host


def miss_a_removal_and_a_push(host: Host) -> None:
    host.broker.publish(*removal())
    host.broker.publish(*message(JOURNAL, [sign_deltas(OPS, Delta(2, 0, values={"a": 2}))]))


def stall_before_the_trust_document(monkeypatch: pytest.MonkeyPatch, stall_s: float) -> None:
    """Let the broker acknowledge the first subscriptions before it sends their messages, and stall in between."""
    deliver = Link.deliver
    held: list[Received] = []

    def release(link: Link) -> None:
        link._last_s["down"] = link.world.now_s + stall_s
        for event in held:
            deliver(link, event)

    def deliver_late(link: Link, event: Received | Subscribed, **options: bool) -> None:
        if isinstance(event, Subscribed) or link.world.now_s >= 0.1:
            deliver(link, event, **options)
            return
        if not held:
            link.world.after(0.1, release, link)
        held.append(event)

    monkeypatch.setattr(Link, "deliver", deliver_late)


@pytest.mark.parametrize("is_new", [True, False], ids=["new host", "returning host"])
@pytest.mark.parametrize("stall_s", [3, 8, 400])
def test_a_stall_before_the_trust_document_does_not_end_a_workers_first_read(
    host: Host, is_new: bool, stall_s: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    if is_new:
        host.disk = {}
    miss_a_removal_and_a_push(host)
    stall_before_the_trust_document(monkeypatch, stall_s)
    peer = start(host)
    states = []
    host.on_settings = lambda host: states.append(host.settings)
    host.world.run(stall_s)
    assert peer.completed_catch_ups == 0
    host.world.run(stall_s + 2)
    assert (states, peer.completed_catch_ups, peer.problems(host.now)) == ([{"a": 2}], 1, [])


@pytest.mark.parametrize("is_worker", [True, False], ids=["worker", "operator"])
@pytest.mark.parametrize("stall_s", [3, 8, 400])
def test_a_stalled_host_does_not_publish_its_old_trust_document(
    host: Host, is_worker: bool, stall_s: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    host.is_worker = is_worker
    miss_a_removal_and_a_push(host)
    stall_before_the_trust_document(monkeypatch, stall_s)
    start(host)
    host.world.run(stall_s + 10)
    assert host.world.publishes == []
    assert host.settings == {"a": 2}


def test_a_retained_message_before_the_probes_acknowledgement_puts_off_the_repair(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After a stall, a late broker can still have the document queued behind that message."""
    del host.broker.retained[TOPICS.trust]
    start(host)
    host.world.run(0.2)
    probes = []
    monkeypatch.setattr(Link, "subscribe", lambda link, topics: probes.append(topics))
    host.world.run(3)
    (probe,) = probes
    host.handle(Received(JOURNAL, host.broker.retained[JOURNAL], retained=True))
    host.handle(Subscribed(probe))
    assert host.world.publishes == []
    host.world.run(6)
    host.handle(Subscribed(probe))
    assert [topic for _, _, topic in host.world.publishes] == [TOPICS.trust]


@pytest.mark.parametrize(("is_worker", "latency_s"), [(True, 0.02), (True, 4), (False, 0.02), (False, 1.5)])
def test_a_trust_document_that_is_really_lost_is_restored(host: Host, is_worker: bool, latency_s: float) -> None:
    host.is_worker, host.latency_s = is_worker, latency_s
    del host.broker.retained[TOPICS.trust]
    start(host)
    host.world.run(60)
    assert TOPICS.trust in host.broker.retained


@pytest.mark.parametrize(
    ("sent", "is_forged"),
    [
        pytest.param(message(TOPICS.trust, [TRUST]), False, id="the earlier trust document"),
        pytest.param(
            message(LEAVERS_JOURNAL, [sign_deltas(LEAVER, LEAVERS_PUSH)]), False, id="the leaver's last journal"
        ),
        pytest.param(removal(signer=OPS), True, id="a trust document that the root did not sign"),
        pytest.param(
            message(LEAVERS_JOURNAL, [sign_deltas(LEAVER, LEAVERS_PUSH, Delta(2, 0, values={"b": 2}))]),
            True,
            id="the leaver's new push",
        ),
        pytest.param(message(JOURNAL, [sign_deltas(LEAVER, LEAVERS_PUSH)]), True, id="a journal on another's topic"),
        pytest.param((TOPICS.trust, b"garbage"), True, id="garbage"),
    ],
)
def test_after_a_removal_only_forged_messages_raise_the_alarm(
    host: Host, sent: tuple[str, bytes], is_forged: bool
) -> None:
    peer = start(host)
    host.world.run(1)
    host.broker.publish(*removal())
    host.world.run(2)
    host.broker.publish(*sent)
    host.world.run(10)
    assert (peer.forged_messages > 0, host.settings) == (is_forged, {"a": 1})
