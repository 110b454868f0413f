"""The keys at which a class reads a secret. Another class may declare the same key as plain text."""

from functools import lru_cache

from tars_settings.protocol.names import is_key
from tars_settings.schema.aliases import find_names
from tars_settings.schema.model import Schema, parse_schema


@lru_cache(maxsize=256)
def parse_secret_keys(content: bytes) -> frozenset[str]:
    """Return every name of the secrets in a schema message, also beyond the settings that `describe` lists."""
    schema = parse_schema(content)
    keys = set(schema.secret_fields)
    for key, part in schema.settings():
        if part.secret and not part.has_fields and is_key(key):
            for name in (key, *find_names(schema, key)):
                keys.update((name, *_with_variables(schema, name)))
    return frozenset(filter(is_key, keys))


def _with_variables(schema: Schema, key: str) -> list[str]:
    """Return a key under the environment variables of its top-level field, which workers accept in a push too."""
    first, dot, rest = key.partition(".")
    field = schema.properties.get(first)
    if field is None:
        return []
    return [variable + dot + rest for variable in (field.variable, *field.variables) if variable]
