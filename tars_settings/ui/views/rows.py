"""How the web UI presents each setting: its editor and its chips."""

import json
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any, Literal

from msgspec import Struct

from tars_settings.fleet.display import format_reason, format_user
from tars_settings.fleet.queries import Source, format_source, parse_source
from tars_settings.fleet.snapshot import FleetSnapshot
from tars_settings.schema.json_input import CONTAINERS, has_text_parser, needs_json, non_null_options
from tars_settings.schema.model import Schema
from tars_settings.ui.answers import SettingAnswer
from tars_settings.ui.views.chips import Chip

MAX_CHIPS = 50
"""The maximum number of chips sent for one setting. The scopes and workers of the rest are counted."""
MAX_ENTRIES = 50
"""A dict with more entries is edited as JSON."""
MAX_TOGGLES = 30


class Editor(Struct, frozen=True):
    """The editor for a list or dict."""

    kind: Literal["entries", "toggles", "json"]
    choices: tuple[str, ...] = ()
    """For `toggles`, the allowed items as JSON."""
    holds_strings: bool = False
    """For `entries`, whether input such as `5` is a string."""


class Row(Struct, frozen=True, omit_defaults=True):
    """What the web UI shows of a setting in addition to its `SettingAnswer`."""

    editor: Editor | None = None
    chips: tuple[Chip, ...] = ()
    omitted: int = 0
    """The number of scopes and workers in the chips that are not listed."""
    author: str = ""
    """Who pushed the value, formatted for display."""
    reason: str = ""
    """The reason for the push that set the value, formatted for display."""
    source: str = ""
    """`SettingAnswer.source`, formatted for display. Empty for a secret that nothing sets."""
    masked_text: str = ""
    """For a dict with secrets, the masked dict as JSON. A push omits the entries that are still masked."""


def describe_rows(
    snapshot: FleetSnapshot, service: str, settings: Iterable[SettingAnswer], chips: Iterable[Chip]
) -> dict[str, Row]:
    """Return the rows by key. Empty rows are omitted."""
    schema = snapshot.schema(service)
    by_key = defaultdict[str, list[Chip]](list)
    for chip in chips:
        by_key[chip.key].append(chip)
    rows = {
        setting.info.key: Row(
            _choose_editor(schema.find(setting.info.key), setting),
            tuple(by_key[setting.info.key][:MAX_CHIPS]),
            sum(chip.count for chip in by_key[setting.info.key][MAX_CHIPS:]),
            format_user(snapshot, setting.assignment) if setting.assignment else "",
            format_reason(setting.assignment.reason) if setting.assignment else "",
            _describe_source(setting),
            _to_json(setting.value) if setting.info.secret and isinstance(setting.value, dict) else "",
        )
        for setting in settings
    }
    return {key: row for key, row in rows.items() if row != Row()}


def _describe_source(setting: SettingAnswer) -> str:
    # Workers and operators mask a secret's default differently, which is no sign that the worker has another value.
    if setting.info.secret and setting.assignment is None and parse_source(setting.source) is Source.DEFAULT:
        return ""
    return format_source(setting.source)


def _choose_editor(parts: Sequence[Schema], setting: SettingAnswer) -> Editor | None:
    """Return the editor for a setting, or None if a plain field suits it."""
    options, value = non_null_options(parts), setting.value
    if has_text_parser(parts):
        return None
    if isinstance(value, dict) and len(value) <= MAX_ENTRIES and not _has_containers(value.values()):
        entries = non_null_options(
            it.additional_properties for it in options if isinstance(it.additional_properties, Schema)
        )
        if not any(entry.type in CONTAINERS for entry in entries):
            holds_strings = bool(entries) and all(entry.type == "string" for entry in entries)
            return Editor("entries", (), holds_strings)
    if setting.info.secret:
        return None
    items = non_null_options([options[0].items]) if len(options) == 1 and options[0].items else []
    choices = tuple(_to_json(choice) for item in items for choice in item.choices)
    if items and all(item.choices for item in items) and len(choices) <= MAX_TOGGLES:
        return Editor("toggles", choices)
    is_nested = isinstance(value, dict) or (isinstance(value, list) and _has_containers(value))
    return Editor("json") if is_nested or needs_json(options) else None


def _has_containers(values: Iterable[Any]) -> bool:
    return any(isinstance(value, list | dict) for value in values)


def _to_json(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False)
