"""Measures, wraps and truncates styled text. Widths are in terminal cells.

Lines break only at spaces. A command stays on one line, so that it can be copied: messages put commands in backticks,
on a line of their own, or after a colon.
"""

import re
from unicodedata import category, east_asian_width

from tars_settings.cli.terminal.style import Line, Span
from tars_settings.text import printable

HANGING_INDENT = 2

_UNBREAKABLE = r"""(?x)
    (?: (?<=[Rr]un:\ )\S | (?:^\ *|(?<=[:;]\ ))(?:\$\ \S|tars-settings\ ) )  # A command,
    .*? (?: ;(?=\ tars-settings\ ) | $ )                                    # up to the next one.
    | ^[A-Z][A-Z0-9_]*=.*                                                   # An environment variable.
    | (?: `[^`]*` | [.\[]"[^"]{1,60}" | [^ ] )+                             # A word, or a key with a quoted name.
"""


def escape(line: Line) -> Line:
    """Return a line with control characters escaped. The other functions expect escaped text."""
    return Line(*(Span(printable(span.text), span.style) for span in line.spans), indent=line.indent)


def measure(line: str | Line) -> int:
    """Return the width of a text: two cells for a wide character, and none for a combining one."""
    text = str(line)
    return len(text) if text.isascii() else sum(map(_measure_character, text))


def _measure_character(char: str) -> int:
    # The vowel or final consonant of a decomposed Korean syllable has no width: it shares the first consonant's cells.
    is_hangul_tail = "\u1160" <= char <= "\u11ff"
    if is_hangul_tail or (category(char) in ("Mn", "Me", "Cf") and char != "\N{SOFT HYPHEN}"):
        return 0
    return 2 if east_asian_width(char) in ("W", "F") else 1


def wrap(line: Line, width: int) -> list[Line]:
    """Break a line at spaces. A word or command that is wider than *width* gets an overlong line of its own.

    Continuation lines are indented by `Line.indent`, or else a little more than the first line.
    """
    text = str(line)
    if measure(text) <= width:
        return [line]
    indent = len(text) - len(text.lstrip(" ")) + HANGING_INDENT if line.indent is None else line.indent
    lines: list[Line] = []
    start = end = margin = used = 0
    for word in re.finditer(_UNBREAKABLE, text):
        used += measure(text[end : word.end()])
        if used > width and end > start:
            lines.append(Line(" " * margin, _slice(line, start, end)))
            start, size = word.start(), measure(word[0])
            margin = indent if size > width else min(indent, width - size)
            used = margin + size
        end = word.end()
    return [*lines, Line(" " * margin, _slice(line, start, len(text)))]


def truncate(line: Line, width: int, ellipsis: str) -> Line:
    """Return a line that fits in *width*, and ends in the *ellipsis* if it was cut."""
    text = str(line)
    if measure(text) <= width:
        return line
    end, room = 0, width - len(ellipsis)
    while (room := room - _measure_character(text[end])) >= 0:
        end += 1
    return Line(_slice(line, 0, end), Span(ellipsis, "dim"))


def _slice(line: Line, start: int, end: int) -> Line:
    spans, offset = [], 0
    for span in line.spans:
        if text := span.text[max(0, start - offset) : max(0, end - offset)]:
            spans.append(Span(text, span.style))
        offset += len(span.text)
    return Line(*spans)
