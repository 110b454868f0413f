"""Resolution of user-supplied names, such as alternative spellings and environment variables, to setting keys."""

import difflib
import re
import unicodedata
from collections.abc import Iterable, Iterator, Mapping, Sequence

from tars_settings.limits import MAX_OPTIONS
from tars_settings.protocol.names import join_names
from tars_settings.schema.model import EnvOptions, Schema


def find_keys(schemas: Sequence[Schema], names: Iterable[str]) -> dict[str, str]:
    """Map user-supplied names to setting keys. An unknown or ambiguous name maps to itself.

    A name may be in upper case, use hyphens, or be the setting's environment variable.
    """
    result = {name: name for name in names}
    if unknown := [name for name in result if not any(schema.find(name) for schema in schemas)]:
        keys: dict[str, set[str]] = {}
        for schema in schemas:
            paths: dict[str, list[str]] = {"": [""]}
            for key, part in schema.settings():
                parent, _, name = key.rpartition(".")
                own = (name, *part.names)
                paths[key] = [f"{path}{other}." for path in paths.get(parent, ()) for other in own][:MAX_OPTIONS]
                for other in (*paths[key], part.variable, *part.variables, *part.names):
                    keys.setdefault(_fold(other.rstrip(".")), set()).add(key)
        for name in unknown:
            found = keys.get(_fold(name)) or {key for key in _with_dots(name) if any(s.find(key) for s in schemas)}
            if len(found) == 1:
                result[name] = found.pop()
    return result


def _with_dots(name: str) -> Iterator[str]:
    """Yield the keys that result if the trailing dots are part of a dict entry's name, as in `limits.gpt-4.1`."""
    parts = name.split(".")
    for length in range(1, len(parts) - 1):
        yield join_names([*parts[:length], ".".join(parts[length:])])


def suggest(name: str, known: Iterable[str]) -> str:
    """Return a "Did you mean" hint with the closest known name, or an empty string.

    A prefix of a name matches, and so does the last component of a key or worker name.
    """
    service, at, own_name = name.partition("@")
    known = list(known)
    if at and service in known:  # All scopes of a service start alike, which is no sign of a typo.
        name, known = own_name, [other for other in known if other.startswith(service + at)]
    by_name = {_fold(form): other for other in known for form in (re.split("[.@]", other)[-1], other)}
    folded = _fold(name)
    similar = difflib.get_close_matches(folded, by_name, 1) or [form for form in by_name if form.startswith(folded)]
    return f" Did you mean {by_name[similar[0]]}?" if similar else ""


def resolve_variables(schema: Schema, texts: Mapping[str, str]) -> tuple[dict[str, str], list[str]]:
    """Map the variables of a .env file to keys, as the settings class would. Setting keys are valid names too.

    Returns the strings by key, and the names that match no setting.
    """
    env = schema.env or EnvOptions()
    fold = str if env.case_sensitive else str.lower
    names = {fold(name): name for name, text in texts.items() if text or not env.ignore_empty}
    used: set[str] = set()
    """Tracked separately from `names`, because one variable can set several settings."""
    values: dict[str, str] = {}
    for key, part in schema.settings():
        has_entries = env.nested_delimiter and any(option.type == "object" for option in part.options)
        for variable in map(fold, part.variables or filter(None, [part.variable])):
            if variable in names:
                values.setdefault(key, texts[names[variable]])
                used.add(variable)
            start = variable + env.nested_delimiter  # For example LABELS__ROOM, an entry of a dict.
            for name in [name for name in names if has_entries and name.startswith(start) and name not in used]:
                inner = f"{key}.{join_names(name.removeprefix(start).split(env.nested_delimiter))}"
                if schema.find(inner):
                    values[inner] = texts[names[name]]
                    used.add(name)
        if key in texts and fold(key) in names.keys() - used:
            values[key] = texts[names[fold(key)]]
            used.add(fold(key))
    return values, [name for variable, name in names.items() if variable not in used]


def _fold(name: str) -> str:
    """Normalise a name for comparison: ignore case and Unicode composition, and treat `a-b` as `a_b`."""
    return re.sub(r"[-\s]", "_", unicodedata.normalize("NFKC", name).casefold())
