"""Renders differences as styled lines, in the manner of `terraform plan`. Nothing is truncated."""

from collections.abc import Sequence

from tars_settings.cli.terminal.style import Line, Span, Style
from tars_settings.fleet.display import Difference, DiffLine, Formatter, Piece, Role, format_differences

MAX_LABEL_WIDTH = 32
"""Values are aligned after labels up to this length."""

_SIGNS = {"+": Span("+", "good"), "-": Span("-", "bad"), "~": Span("~", "warning"), "=": Span("=")}
_STYLES: dict[Role, Style] = {"note": "dim", "inherited": "dim", "old": "bad", "new": "good"}


def diff_lines(differences: Sequence[Difference], format_value: Formatter | None = None, indent: int = 2) -> list[Line]:
    """Return one line for each difference, and one more for each changed passage of a long string.

    *format_value* is the formatter of `format_difference`.
    """
    return style_lines(format_differences(differences, format_value), indent)


def style_lines(formatted: Sequence[DiffLine], indent: int) -> list[Line]:
    """Return formatted differences as styled lines, with their values aligned."""
    labels = [f"{line.label}:" for line in formatted]
    width = max((len(label) for label in labels if len(label) <= MAX_LABEL_WIDTH), default=0)
    lines = []
    for label, line in zip(labels, formatted, strict=True):
        lines.append(Line(" " * indent, _SIGNS[line.sign], f" {label:{width}} ", *map(_span, line.pieces)))
        lines += [Line(" " * (indent + 4), *map(_span, passage)) for passage in line.passages]
    return lines


def _span(piece: Piece) -> Span:
    """Style a piece. Words get the markers of `git diff --word-diff`, which also work without colour."""
    if piece.role == "removed":
        return Span(f"[-{piece.text}-]", "bad")
    if piece.role == "added":
        return Span(f"{{+{piece.text}+}}", "good")
    return Span(piece.text) if piece.role == "plain" else Span(piece.text, _STYLES[piece.role])
