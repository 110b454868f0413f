"""The inputs (events) and outputs (effects) of the `Peer` state machine."""

from typing import NamedTuple

from msgspec import Struct

from tars_settings.protocol.signed_lines import SignedLine


class Event(Struct, frozen=True):
    """The base class of all inputs to a peer."""


class Connected(Event, frozen=True):
    """The broker accepted the connection."""

    is_frugal: bool = False
    """Whether this is a worker on a metered link to a broker with one server (R5).

    Such a worker saves traffic: it sends no rebroadcasts, and skips the extra catch-up a minute after connecting.
    """


class Disconnected(Event, frozen=True):
    """The connection was closed or lost."""

    reason: str = ""


class Subscribed(Event, frozen=True):
    """The broker acknowledged a subscription."""

    topics: tuple[str, ...]
    denied: tuple[str, ...] = ()
    advice: str = "let this user read it"
    """A hint on how to get access to the denied topics."""


class Received(Event, frozen=True):
    """A message arrived. *retained* is true if the broker replayed it from storage in response to a subscription."""

    topic: str
    payload: bytes
    retained: bool = False
    expiry_s: int = 0
    """How much longer the broker keeps the message, or 0 if it does not say."""


class OtherReceived(Event, frozen=True):
    """A message arrived that the peer does not store, such as a status.

    It still shows progress, because the messages that the peer awaits may be queued behind it.
    """

    retained: bool


class PublishDenied(Event, frozen=True):
    """The broker rejected a message. Only MQTT 5 brokers report this."""

    topic: str
    reason: str


class Written(Event, frozen=True):
    """This process signed a journal or trust document. *lines* is the topic's complete new content."""

    topic: str
    lines: tuple[SignedLine, ...]


class TakenBack(Event, frozen=True):
    """A write that the broker did not accept is reverted. *payload* is the topic's previous message, possibly empty."""

    topic: str
    payload: bytes


class ScopesAdded(Event, frozen=True):
    """The process needs additional scopes. *messages* is the content of its local replica."""

    scopes: tuple[str, ...]
    messages: dict[str, bytes]


class CatchUpRequested(Event, frozen=True):
    """The process needs an up-to-date read of *topics*, or of all topics if none are given."""

    topics: tuple[str, ...] = ()


class GossipPaused(Event, frozen=True):
    """The process writes a batch. Until `GossipResumed`, repairs wait and rebroadcasts are skipped (W11). Can nest."""


class GossipResumed(Event, frozen=True):
    """The end of one `GossipPaused`."""


class QuietRequired(Event, frozen=True):
    """The broker sends retained messages late, so the catch-up must not end until none has come for *quiet_s* (R9)."""

    quiet_s: float


class TimerElapsed(Event, frozen=True):
    """The clock has reached `Peer.next_timer_s`."""


class Subscribe(Struct, frozen=True):
    """Subscribe to these topics in one packet. The broker resends retained messages even for existing subscriptions."""

    topics: tuple[str, ...]


class Publish(Struct, frozen=True):
    """Publish a message. All except queries and their responses are retained and use QoS 1."""

    topic: str
    payload: bytes
    retain: bool = True
    expiry_s: int = 0
    """After how many seconds an MQTT 5 broker deletes the retained message, or 0 for never."""


class Save(Struct, frozen=True):
    """Write the result of `Peer.messages` for these topics to the local replica."""

    topics: tuple[str, ...]
    is_urgent: bool = False
    """Whether the write must precede the application's use of the new settings."""


class SettingsChanged(Struct, frozen=True):
    """The settings must be recomputed: a journal or the trust document changed, or a temporary value expired."""


Effect = Subscribe | Publish | Save | SettingsChanged


class Now(NamedTuple):
    """The time of an event."""

    s: float
    """Monotonic time in seconds."""
    unix_s: float
    """Wall time as a Unix timestamp. It may be skewed and may jump."""
