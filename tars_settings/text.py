"""Text that people read."""

import json
import unicodedata
from collections.abc import Iterable, Sequence
from typing import Protocol

_JOINERS = "\u00ad\u200c\u200d"
"""Invisible characters of ordinary texts: Persian words and emoji need them."""


def printable(text: str) -> str:
    """Return text in one line that cannot control a terminal. All that is printed or logged passes through here.

    Control characters, line breaks, and marks that change the direction of the text are shown as codes.
    """
    return text if text.isascii() and text.isprintable() else "".join(map(_escape, text))


def has_words(texts: Iterable[str], words: str) -> bool:
    """Return whether some texts contain all words of another one, in any order and case."""
    text = " ".join(texts).lower()
    return all(word in text for word in words.lower().split())


def list_names(names: Sequence[str], limit: int) -> str:
    """Return the first names, and how many more there are."""
    more = f" and {len(names) - limit} more" if len(names) > limit else ""
    return f"{', '.join(names[:limit])}{more}"


def to_text(value: object) -> str:
    """Return a value of a setting as people type it."""
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)


def _escape(char: str) -> str:
    is_harmless = char.isprintable() or char in _JOINERS or unicodedata.category(char) in ("Zs", "Co", "Cn")
    return char if is_harmless else char.encode("unicode_escape", "surrogatepass").decode()


class Authored(Protocol):
    """Anything that knows who pushed it."""

    @property
    def by(self) -> str:
        """The person, as the computer of the writer named it. It can be empty."""

    @property
    def writer(self) -> str:
        """The name of the writer's key."""


def author(push: Authored) -> str:
    """Return who pushed: the person, and the name of the writer's key if it differs."""
    return push.writer if push.by in ("", push.writer) else f"{push.by} ({push.writer})"
