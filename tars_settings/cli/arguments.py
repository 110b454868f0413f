"""Words after a command, described in signatures: `Annotated[str, Argument("SERVICE", "A service.")]`."""

from collections.abc import Callable, Iterable, Mapping
from datetime import date
from typing import Any, Literal, get_args, get_origin

from msgspec import NODEFAULT, Struct


class UsageError(Exception):
    """The words after a command have no meaning. Its notes are the next step."""


class Argument(Struct, frozen=True):
    """A word that has its meaning by its place."""

    name: str
    """The name of the word in the help, such as `SERVICE`."""
    help: str
    complete: Callable[[str], Iterable[str]] | None = None
    """Returns what a shell can propose, for the service that was typed before."""


class Option(Struct, frozen=True):
    """A word that begins with `--`, and can stand anywhere after the command."""

    name: str
    """In `--browser/--no-browser`, the second name switches it off."""
    help: str
    value: str = ""
    """The name of the next word in the help. A switch has no next word."""
    allow_empty: bool = False
    """Whether an empty value is valid. For most options it is an unset shell variable, and must not mean "omitted"."""
    convert: Callable[[str], str] = str
    """Applied to a string value."""


_READERS: Mapping[Any, tuple[Callable[[str], Any], str]] = {
    int: (int, "a whole number"),
    date: (date.fromisoformat, "a day such as 2026-01-31"),
}
"""How to read the types that are not text, and what people write for them."""


class Parameter(Struct, frozen=True):
    """A parameter of a function, and how to type it."""

    name: str
    kind: Any
    """Its type, without `None`."""
    word: Argument | Option
    default: Any
    """NODEFAULT if the word is required."""

    @property
    def is_required(self) -> bool:
        """Whether a line without it is an error."""
        return self.default is NODEFAULT

    @property
    def is_list(self) -> bool:
        """Whether it collects values: all remaining arguments, or one for each use of an option."""
        return get_origin(self.kind) is list

    @property
    def is_switch(self) -> bool:
        """Whether it is an option without a value."""
        return self.kind is bool

    def read(self, text: str) -> Any:
        """Return the value that a person has typed. Raises UsageError."""
        if isinstance(self.word, Option) and not self.word.allow_empty and not text.strip():
            raise UsageError(f"{self.word.name} must not be empty")
        if get_origin(self.kind) is Literal and text not in get_args(self.kind):
            raise UsageError(f"{self.word.name} must be {' or '.join(get_args(self.kind))}, not {text!r}")
        reader, meaning = _READERS.get(self.kind, (self.word.convert if isinstance(self.word, Option) else str, ""))
        try:
            return reader(text)
        except ValueError:
            raise UsageError(f"{self.word.name} must be {meaning}, not {text!r}") from None
