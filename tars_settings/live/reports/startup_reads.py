"""Choosing the settings that a worker reports as read only at startup (`Answer.startup_reads`)."""

from collections.abc import Callable, Sequence

from tars_settings.live.binding import Binding
from tars_settings.live.restart import pending_restart
from tars_settings.live.watch import values_differ
from tars_settings.protocol.names import KeySet
from tars_settings.schema.model import parse_schema, parse_setting_infos
from tars_settings.settings.model import Settings
from tars_settings.settings.reads import find_startup_reads
from tars_settings.settings.validation.aliases import field_key
from tars_settings.text import printable

MAX_PLACE_LENGTH = 60


def list_startup_reads(
    binding: Binding[Settings], keys: Sequence[str], may_read: Callable[[str], bool]
) -> dict[str, str]:
    """Return the place of each such setting that overlaps *keys*. Without keys, return all of them."""
    return _for_operators(binding, _find_places(binding, keys), may_read)


def list_outdated_reads(
    binding: Binding[Settings], keys: Sequence[str], may_read: Callable[[str], bool], new: Settings
) -> dict[str, str]:
    """Return those that a push to *keys* would outdate, given the *new* settings that it would produce.

    A push that restores the value from startup makes a copy right again. A setting with the restart flag is omitted
    too, because the worker reports its pending restart.
    """
    in_use, places = binding.in_use, _find_places(binding, keys)
    if in_use is None or not places:
        return {}
    flagged = _field_keys(binding, pending_restart(parse_schema(binding.load_schema()), in_use, new))
    changed = [key for key in places if values_differ(in_use, new, (key,))]
    outdated = {key: places[key] for key in changed if not flagged.overlaps(key)}
    return _for_operators(binding, outdated, may_read)


def _find_places(binding: Binding[Settings], keys: Sequence[str]) -> dict[str, str]:
    """Return the places by field name, without the settings that a callback or an iterator follows."""
    if binding.snapshot is None:
        return {}
    places = find_startup_reads(binding.snapshot.settings, binding.started_s)
    if keys:
        wanted = _field_keys(binding, keys)
        places = {key: place for key, place in places.items() if wanted.overlaps(key)}
    watched = _field_keys(binding, list(binding.watched_keys))
    return {key: place for key, place in places.items() if not watched.overlaps(key)}


def _field_keys(binding: Binding[Settings], keys: Sequence[str]) -> KeySet:
    return KeySet(field_key(binding.model, key) for key in keys)


def _for_operators(
    binding: Binding[Settings], places: dict[str, str], may_read: Callable[[str], bool]
) -> dict[str, str]:
    """Return places as short text, under the names that operators know, and only within the operator's grants."""
    if not places:
        return {}
    reads = {}
    for info in parse_setting_infos(binding.load_schema()):
        place = places.get(field_key(binding.model, info.key))
        if place and may_read(info.key):
            reads[info.key] = printable(place)[-MAX_PLACE_LENGTH:]  # A file's name need not even be valid UTF-8.
    return reads
