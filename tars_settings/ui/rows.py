"""How the web UI presents each setting: its editor and its chips. Also locates the syntax errors in edited JSON."""

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any, Literal

from msgspec import Struct

from tars_settings.fleet.queries import format_source
from tars_settings.protocol.reasons import format_reason
from tars_settings.schema.model import Schema
from tars_settings.ui.answers import SettingAnswer
from tars_settings.ui.chips import Chip

MAX_CHIPS = 50
"""The maximum number of chips sent for one setting. The scopes and workers of the rest are counted."""
MAX_ENTRIES = 50
"""A dict with more entries is edited as JSON."""
MAX_TOGGLES = 30
_CONTAINERS = ("array", "object")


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
    reason: str = ""
    """The reason for the push that set the value, formatted for display."""
    source: str = ""
    """`SettingAnswer.source`, formatted for display."""
    masked_text: str = ""
    """For a dict with secrets, the masked dict as JSON. A push omits the entries that are still masked."""


def describe_rows(schema: Schema, settings: Iterable[SettingAnswer], chips: Iterable[Chip]) -> dict[str, Row]:
    """Return the rows by key. Empty rows are omitted."""
    by_key = defaultdict[str, list[Chip]](list)
    for chip in chips:
        by_key[chip.key].append(chip)
    rows = {
        setting.info.key: Row(
            _choose_editor(schema.find(setting.info.key), setting),
            tuple(by_key[setting.info.key][:MAX_CHIPS]),
            sum(chip.count for chip in by_key[setting.info.key][MAX_CHIPS:]),
            format_reason(setting.assignment.reason) if setting.assignment else "",
            format_source(setting.source),
            _to_json(setting.value) if setting.info.secret and isinstance(setting.value, dict) else "",
        )
        for setting in settings
    }
    return {key: row for key, row in rows.items() if row != Row()}


def find_syntax_error(parts: Sequence[Schema], current: Any, text: str) -> str:
    """Return the position and cause of the error in input that is meant as JSON, or else an empty string.

    *parts* are the setting's schemas and *current* is its value. The message never quotes the input.
    """
    options = _options(parts)
    if _has_text_parser(parts) or any(option.type == "string" for option in options):
        return ""
    can_be_container = isinstance(current, list | dict) or any(option.type in _CONTAINERS for option in options)
    if not (_needs_json(options) or (can_be_container and text.lstrip().startswith(("[", "{")))):
        return ""
    try:
        json.loads(text)
    except json.JSONDecodeError as error:
        cause = re.sub("( starting)? at$", "", error.msg)
        return f"invalid JSON at line {error.lineno}, column {error.colno}: {cause[0].lower()}{cause[1:]}"
    except (ValueError, RecursionError):
        return "invalid JSON: a number is too long, or the nesting is too deep"
    return ""


def _choose_editor(parts: Sequence[Schema], setting: SettingAnswer) -> Editor | None:
    """Return the editor for a setting, or None if a plain field suits it."""
    options, value = _options(parts), setting.value
    if _has_text_parser(parts):
        return None
    if isinstance(value, dict) and len(value) <= MAX_ENTRIES and not _has_containers(value.values()):
        entries = _options(it.additional_properties for it in options if isinstance(it.additional_properties, Schema))
        if not any(entry.type in _CONTAINERS for entry in entries):
            holds_strings = bool(entries) and all(entry.type == "string" for entry in entries)
            return Editor("entries", (), holds_strings)
    if setting.info.secret:
        return None
    items = _options([options[0].items]) if len(options) == 1 and options[0].items else []
    choices = tuple(_to_json(choice) for item in items for choice in item.choices)
    if items and all(item.choices for item in items) and len(choices) <= MAX_TOGGLES:
        return Editor("toggles", choices)
    is_nested = isinstance(value, dict) or (isinstance(value, list) and _has_containers(value))
    return Editor("json") if is_nested or _needs_json(options) else None


def _options(parts: Iterable[Schema]) -> list[Schema]:
    return [option for part in parts for option in part.options if option.type != "null"]


def _has_text_parser(parts: Sequence[Schema]) -> bool:
    """Return whether the class parses the raw string itself, in which case JSON may not be its syntax."""
    return any(part.parser == "text" for part in (*parts, *_options(parts)))


def _needs_json(options: Sequence[Schema]) -> bool:
    """Return whether every value of a type is a dict or a nested list, for which there is no shorthand."""

    def is_nested(option: Schema) -> bool:
        items = _options([option.items] if option.items else [])
        return option.type == "object" or (bool(items) and all(item.type in _CONTAINERS for item in items))

    return bool(options) and all(map(is_nested, options))


def _has_containers(values: Iterable[Any]) -> bool:
    return any(isinstance(value, list | dict) for value in values)


def _to_json(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False)
