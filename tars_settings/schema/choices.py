"""Matching of user-supplied strings to the choices of a `Literal` or `Enum`, in any Unicode normal form."""

from collections.abc import Sequence
from typing import Any
from unicodedata import normalize

from tars_settings.schema.model import Schema, options_of, schemas_below, schemas_of_item


def match_choices(parts: Sequence[Schema], value: Any) -> Any:
    """Return a JSON value in which each choice, at any depth, is spelled as the settings class spells it.

    A string is unchanged if it is valid as it is, or if it does not match exactly one choice.
    """
    options = options_of(parts)
    if not options:
        return value
    if isinstance(value, list):
        return [match_choices(schemas_of_item(options, index), item) for index, item in enumerate(value)]
    if isinstance(value, dict):
        return {name: match_choices(schemas_below(options, name), item) for name, item in value.items()}
    return _match(options, value) if type(value) is str else value


def _match(options: Sequence[Schema], text: str) -> str:
    choices: set[str] = set()
    for option in options:
        allows_any_string = option.is_any or (option.type == "string" and not option.choices)
        if allows_any_string:
            return text
        choices.update(choice for choice in option.choices if isinstance(choice, str))
    if not choices or text in choices:
        return text
    # Try the stricter NFC first. NFKC treats `²` and `2` as equal, so NFKC alone could match two different choices.
    for form in ("NFC", "NFKC"):
        wanted = normalize(form, text)
        found = [choice for choice in choices if normalize(form, choice) == wanted]
        if len(found) == 1:
            return found[0]
    return text
