"""Styled text for terminals. Styles are semantic, and the text must say the same without them."""

import os
from contextlib import suppress
from typing import IO, Literal

from msgspec import Struct

from tars_settings.text import printable

Style = Literal["plain", "strong", "dim", "good", "bad", "warning", "active"]

DEFAULT_WIDTH = 80
"""For a terminal that does not report its size."""

_CODES: dict[Style, int] = {"strong": 1, "dim": 2, "bad": 31, "good": 32, "warning": 33, "active": 34}


class Span(Struct, frozen=True):
    """A piece of text in one style."""

    text: str
    style: Style = "plain"


class Line:
    """A line of output, or a table cell, that consists of plain strings and spans.

    If the line wraps on a terminal, *indent* is the column at which it continues.
    """

    def __init__(self, *parts: str | Span | Line, indent: int | None = None) -> None:
        self.indent = indent
        self.spans: list[Span] = []
        for part in parts:
            if isinstance(part, Line):
                self.spans += part.spans
            elif isinstance(part, str):
                self.spans.append(Span(part))
            else:
                self.spans.append(part)

    def __str__(self) -> str:
        return "".join(span.text for span in self.spans)

    def render(self, *, colour: bool) -> str:
        """Return the text with control characters escaped, and with ANSI styles if *colour* is set."""
        if not colour:
            return "".join(printable(span.text) for span in self.spans)
        return "".join(_paint(printable(span.text), span.style) for span in self.spans)


def styled(text: str, style: Style) -> Line:
    """Return a line in one style."""
    return Line(Span(text, style))


def error_line(message: object) -> Line:
    """Return an error message with its prefix."""
    return Line(Span("Error:", "bad"), f" {message}")


def terminal_width(stream: IO[str]) -> int | None:
    """Return the width of a stream's terminal, which `COLUMNS` overrides, or None if it is not a terminal."""
    if not stream.isatty():
        return None
    with suppress(KeyError, ValueError):
        if (columns := int(os.environ["COLUMNS"])) > 0:
            return columns
    with suppress(OSError, ValueError):
        return os.get_terminal_size(stream.fileno()).columns or DEFAULT_WIDTH
    return DEFAULT_WIDTH


def has_colour(stream: IO[str]) -> bool:
    """Return whether output to a stream is styled: it is a capable terminal, and `NO_COLOR` is not set."""
    return stream.isatty() and not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"


def _paint(text: str, style: Style) -> str:
    return f"\x1b[{_CODES[style]}m{text}\x1b[0m" if text and style in _CODES else text
