"""Matching of user-supplied strings to the choices of a `Literal` or `Enum`, in any Unicode normal form."""

from collections.abc import Sequence
from typing import Any
from unicodedata import normalize

from tars_settings.schema.model import Schema


def match_choices(parts: Sequence[Schema], value: Any) -> Any:
    """Return a JSON value in which each choice, at any depth, is spelled as the settings class spells it.

    A string is unchanged if it is valid as it is, or if it does not match exactly one choice.
    """
    options = [option for part in parts for option in part.options]
    if not options:
        return value
    if isinstance(value, list):
        return [match_choices(_item_schemas(options, index), item) for index, item in enumerate(value)]
    if isinstance(value, dict):
        return {
            name: match_choices([part for option in options if (part := option.below(name))], item)
            for name, item in value.items()
        }
    return _match(options, value) if type(value) is str else value


def _item_schemas(options: Sequence[Schema], index: int) -> list[Schema]:
    items = (option.prefix_items[index] if index < len(option.prefix_items) else option.items for option in options)
    return [item for item in items if item]


def _match(options: Sequence[Schema], text: str) -> str:
    choices = {choice for option in options for choice in option.choices if isinstance(choice, str)}
    is_free = any(option.is_any or (option.type == "string" and not option.choices) for option in options)
    if is_free or not choices or text in choices:
        return text
    for form in ("NFC", "NFKC"):  # NFKC can merge choices that NFC keeps apart.
        wanted = normalize(form, text)
        found = [choice for choice in choices if normalize(form, choice) == wanted]
        if len(found) == 1:
            return found[0]
    return text
