"""Words the impact of a push, for both the terminal and the web UI."""

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from msgspec import UNSET

from tars_settings.fleet.display.differences import DEFAULT
from tars_settings.fleet.display.lines import Formatter, value_text
from tars_settings.fleet.preview.impact import Caveat, Impact
from tars_settings.fleet.preview.prediction import Kind
from tars_settings.text import plural

MAX_VALUE_LENGTH = 40
"""A longer overriding value is not printed, because it is not part of the change. `--json` has it."""

CAVEATS: dict[Kind, str] = {
    "frozen": "frozen by TARS_SETTINGS_FOLLOW",
    "unknown": "no setting {keys}",
    "stronger": "{keys} overridden by {source}",
    "other_new": "{keys} taken from {source} instead",
    "other_old": "{keys} currently taken from {source}",
    "local_old": "{keys} currently taken from {source}",
    "retried": "{keys} may be overridden by {source}, where a change was rejected",
    "model_default": "{keys} reset to the nested model's own default, because {source} sets another of its fields",
    "hidden": "{keys} overridden by {source}",
    "local": "{keys} taken from {source} instead",
    "merged": "{keys} may be overridden by entries from {source}",
    "offline": "offline, so local overrides are unknown",
    "unreported": "local overrides are not reported",
    "restart": "restart needed for {keys}",
}
_SOURCES = {"": "local configuration", "argument": "an argument", "assignment": "an assignment in the application"}


class CaveatText(NamedTuple):
    """Why some workers would not use the new values immediately."""

    kind: Kind
    workers: tuple[str, ...]
    text: str
    """The message to display after the workers' names."""


def summarize_impact(impact: Impact) -> str:
    """Return how many workers would get the full change, as a phrase."""
    if not impact.workers:
        return "no known workers"
    states = f" ({impact.online:,} online, {impact.offline:,} offline)" if impact.offline else ""
    return f"{impact.online + impact.offline:,} of {plural(impact.workers, 'worker')} would get the full change{states}"


def describe_caveats(impact: Impact, formatter: Formatter) -> Iterator[CaveatText]:
    """Yield one message for each reason and set of workers."""
    groups = defaultdict[object, list[Caveat]](list)
    for caveat in impact.caveats:
        groups[caveat.kind, caveat.source, caveat.workers].append(caveat)
    for first, *rest in groups.values():
        keys = ", ".join(_key_and_value(caveat, formatter) for caveat in (first, *rest))
        if first.kind in ("other_new", "other_old"):
            source = {"": "other scopes", DEFAULT: "its own default"}.get(first.source, first.source)
        elif first.kind in ("stronger", "retried"):
            is_own = all(name.partition("~")[0] == first.source for name in first.workers)
            source = "a worker override" if is_own else first.source or "group or worker overrides"
        else:
            source = _SOURCES.get(first.source, f"the {first.source}")
        yield CaveatText(first.kind, first.workers, CAVEATS[first.kind].format(keys=keys, source=source))


def _key_and_value(caveat: Caveat, formatter: Formatter) -> str:
    text = "" if caveat.value is UNSET else value_text(caveat.key, caveat.value, formatter)
    verb = {"other_new": "will be", "other_old": "now"}.get(caveat.kind, "stays")
    return f"{caveat.key} ({verb} {text})" if 0 < len(text) <= MAX_VALUE_LENGTH else caveat.key
