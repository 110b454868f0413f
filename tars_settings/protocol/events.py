"""Events that a peer receives, and effects that it returns."""

from typing import NamedTuple

from msgspec import Struct

from tars_settings.protocol.lines import Line


class Event(Struct, frozen=True):
    """An event for a peer."""


class Connected(Event, frozen=True):
    """The broker accepted the connection."""


class Disconnected(Event, frozen=True):
    """The connection ended."""

    reason: str = ""


class Subscribed(Event, frozen=True):
    """The broker answered a subscription."""

    topics: tuple[str, ...]
    denied: tuple[str, ...] = ()
    advice: str = "let this user read it"
    """What to do about denied topics."""


class Received(Event, frozen=True):
    """A message arrived. *retained* is true if the broker had stored it and sent it because of a subscription."""

    topic: str
    payload: bytes
    retained: bool = False


class OtherReceived(Event, frozen=True):
    """A message arrived that is not for the peer, such as a status. The peer's messages may be queued behind it."""

    retained: bool


class PublishDenied(Event, frozen=True):
    """The broker refused a message. Only MQTT 5 brokers report this."""

    topic: str
    reason: str


class Written(Event, frozen=True):
    """This process signed a journal or trust document. *lines* is everything that belongs on the topic."""

    topic: str
    lines: tuple[Line, ...]


class TakenBack(Event, frozen=True):
    """The broker did not accept a message of this process. *payload* is what the topic had before; it may be empty."""

    topic: str
    payload: bytes


class ScopesAdded(Event, frozen=True):
    """The process needs more scopes. *messages* are those that its disk has."""

    scopes: tuple[str, ...]
    messages: dict[str, bytes]


class CatchUpRequested(Event, frozen=True):
    """The process needs to know everything that the broker has at this moment, or only on some topics."""

    topics: tuple[str, ...] = ()


class TimerElapsed(Event, frozen=True):
    """The time that `Peer.next_timer_s` names has come."""


class Subscribe(Struct, frozen=True):
    """Subscribe to these topics in one packet. The broker repeats its messages, also for a subscription that exists."""

    topics: tuple[str, ...]


class Publish(Struct, frozen=True):
    """Publish a message with QoS 1. The broker stores it, unless it is a question or an answer."""

    topic: str
    payload: bytes
    retain: bool = True


class Save(Struct, frozen=True):
    """Store what `Peer.messages` returns for these topics on disk, in place of what is stored there."""

    topics: tuple[str, ...]
    is_urgent: bool = False
    """Whether to do so before the program uses the new settings."""


class SettingsChanged(Struct, frozen=True):
    """Journals or the trust document changed, or a temporary value ended: compute the settings again."""


Effect = Subscribe | Publish | Save | SettingsChanged


class Now(NamedTuple):
    """The time of an event."""

    s: float
    """A monotonic clock."""
    unix_s: float
    """Seconds since 1970. This clock may be wrong, and it may jump."""
