"""Decides whether `list --save` may replace a file.

A value may disappear from the file only if the scope's history shows why: it was unset, replaced or revoked. The file
has no revisions, so a value that merely differs counts as changed.
"""

from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Any

from msgspec import UNSET

from tars_settings.cli.formats.read_values import SUFFIXES, parse_dotenv, parse_object
from tars_settings.errors import StorageError
from tars_settings.fleet.snapshot import FleetSnapshot, values_to_save
from tars_settings.limits import MAX_EXPANDED_BYTES
from tars_settings.protocol.merge import look_up, put
from tars_settings.protocol.names import KeySet, is_scope, quote_name, service_of, top_level_field
from tars_settings.schema.parsing import parse_value
from tars_settings.storage.text_file import read_text_file
from tars_settings.text import list_names

MAX_NAMES = 10

Values = Mapping[str, Any]


def require_no_loss(
    snapshot: FleetSnapshot, scope: str, name: str, content: Mapping[str, Values], variables: Collection[str]
) -> None:
    """Raise StorageError if replacing the file *name* with *content*, which has values by scope, would lose a value.

    For a .env file, *scope* is the one that is saved, and *variables* are the names that the new file has.
    """
    if not Path(name).is_file():
        return
    left_out: set[str] = set()
    unknown_scopes: set[str] = set()
    for earlier_scope, earlier in _read_earlier(name, scope, variables).items():
        schemas = snapshot.scope_schema(service_of(earlier_scope)).schemas
        pushed = _nest(values_to_save(snapshot.assignments(earlier_scope), schemas))
        written = _nest(content.get(earlier_scope, {}))
        ever_pushed = _keys_in_history(snapshot, earlier_scope)
        for key in _list_keys(snapshot, earlier_scope, earlier):
            if look_up(written, key) is not UNSET:
                continue
            if look_up(pushed, key) is not UNSET:
                # Name only the field, because the keys of a secret dict can be secret too.
                left_out.add(f"{earlier_scope} {top_level_field(key)}")
            elif not ever_pushed.overlaps(key):
                unknown_scopes.add(earlier_scope)

    if unknown_scopes:
        raise StorageError(
            f"{name} was not replaced: it has values of {list_names(sorted(unknown_scopes), MAX_NAMES)} "
            "that this command cannot find in the fleet",
            "If the broker has lost them, start their workers or import a backup. "
            "Otherwise, check your fleet key and login, or rename the file",
            separator=". ",
        )
    if left_out:
        raise StorageError(
            f"{name} was not replaced: it has {list_names(sorted(left_out), MAX_NAMES)}, which this command would omit",
            "Save the same services and settings as before. A value that is secret, or that no worker defines, "
            "needs --reveal. To drop these values, rename the file",
            separator=". ",
        )


def _read_earlier(name: str, scope: str, variables: Collection[str]) -> Mapping[str, Values]:
    """Return a file's values by scope, except those in *variables*. Raises StorageError if it holds something else."""
    suffix = Path(name).suffix.lower()
    refusal = StorageError(
        f"{name} was not replaced: it cannot be read as a file of saved values", "rename it, or choose another name"
    )
    try:
        text = read_text_file(name, max_bytes=MAX_EXPANDED_BYTES)
        if not text.strip():
            return {}
        if suffix not in SUFFIXES:
            texts = parse_dotenv(text).texts
            return {scope: {variable: value for variable, value in texts.items() if variable not in variables}}
        sections = parse_value([], parse_object(suffix, text)) or {}
    except StorageError, ValueError, RecursionError:
        # Do not quote the parser's error, which could show a secret from the file.
        raise refusal from None
    if not isinstance(sections, dict):
        raise refusal
    for section, values in sections.items():
        if not (isinstance(section, str) and is_scope(section) and isinstance(values, dict | None)):
            raise refusal
    # YAML reads a section without values as null.
    return {section: values or {} for section, values in sections.items()}


def _list_keys(snapshot: FleetSnapshot, scope: str, values: Values) -> Iterator[str]:
    """Yield the current key of each innermost value. A file can name a setting by its variable or by an old name."""
    keys = snapshot.scope_schema(scope).find_keys(list(map(str, values)))
    renamed = snapshot.current_names(scope, keys.values())
    for name, value in values.items():
        key = keys[str(name)]
        yield from _list_leaves(renamed.get(key, key), value)


def _list_leaves(key: str, value: Any) -> Iterator[str]:
    if isinstance(value, dict) and value:
        for name, inner in value.items():
            yield from _list_leaves(f"{key}.{quote_name(str(name))}", inner)
    else:
        yield key


def _nest(values: Values) -> dict[str, Any]:
    """Return values that have dotted keys as nested dicts."""
    tree: dict[str, Any] = {}
    for key, value in values.items():
        put(tree, key, value)
    return tree


def _keys_in_history(snapshot: FleetSnapshot, scope: str) -> KeySet:
    """Return the keys that any known push has set or unset for good, even a revoked push."""
    keys: list[str] = []
    for push in snapshot.history(scope):
        if not push.for_s:
            keys += [*push.values, *push.unset]
    return KeySet(keys)
