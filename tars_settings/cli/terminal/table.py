"""Table layout. For a pipe, every row is one complete line. For a terminal, the table is fitted to the width.

To fit a table, optional columns are dropped, unless wrapping others makes room. Then the columns shrink as their
`Overflow` allows. What still does not fit moves under its row. No step splits a word.
"""

from collections.abc import Iterator, Sequence
from itertools import zip_longest
from typing import Literal

from msgspec import Struct

from tars_settings.cli.terminal.style import Line, Span
from tars_settings.cli.terminal.wrapping import escape, measure, truncate, wrap
from tars_settings.text import to_text

PIPE_HINT = "Pipe the output to see everything."
GAP = "  "
UNDER_ROW_INDENT = 4
MIN_TRUNCATED_WIDTH, AMPLE_TRUNCATED_WIDTH = 16, 24
"""How narrow a truncated column may become, and the width beyond which it grows only if no other column must wrap."""
MIN_WRAPPED_WIDTH, MIN_PARAGRAPH_WIDTH = 24, 32
"""How narrow a wrapped column may become: the first width for cells of a few words, the second for whole sentences."""
MAX_PADDED_WIDTH = 300
"""The widest cell that sets a column's width in piped output. Otherwise one large value would pad every row."""

Overflow = Literal["keep", "wrap", "truncate", "drop"]
"""What a narrow terminal does to a column. Identifiers use `keep`, and messages that must be read use `wrap`."""


class Column(Struct, frozen=True):
    """A heading, and how the cells below it adapt to a terminal."""

    heading: str
    overflow: Overflow = "wrap"
    hides_repeats: bool = False
    """Whether a terminal leaves a cell blank if it, and all cells to its left, repeat the row above."""


class Table(Struct, frozen=True):
    """Columns and rows. A table without rows prints nothing."""

    columns: Sequence[str | Column]
    """A string is the heading of a column that wraps."""
    rows: Sequence[Sequence[object]]
    """A cell is a `Line`, a `Span`, or a value to format with `to_text`."""


def format_plain(table: Table) -> list[str]:
    """Return the headings and each row as one line, unstyled and complete."""
    rows = [[column.heading for column in _columns(table)]]
    for row in _cells(table):
        rows.append([str(cell) for cell in row])
    widths = []
    for cells in zip(*rows, strict=True):
        sizes = map(measure, cells)
        widths.append(max(size for size in sizes if size <= MAX_PADDED_WIDTH))
    return [str(_join(row, widths)) for row in rows]


def fit(table: Table, width: int, ellipsis: str = "…") -> tuple[list[Line], str]:
    """Return the lines of a table for a terminal, and a note on what they omit, which may be empty."""
    columns = _columns(table)
    rows = list(_hide_repeats(columns, _cells(table)))
    full_widths = _measure_columns(columns, rows)

    omitted: list[str] = []
    for index in reversed(list(full_widths)):
        if columns[index].overflow == "drop" and _wrapped_total(columns, full_widths) > width:
            del full_widths[index]
            omitted.insert(0, columns[index].heading)
    widths = _share_width(columns, full_widths, width)

    headings = [Line(Span(columns[index].heading, "strong")) for index in widths]
    lines = [_join(headings, list(widths.values()))]
    for row in rows:
        lines += _fit_row({index: row[index] for index in full_widths}, columns, widths, width, ellipsis)

    if any(columns[index].overflow == "truncate" and widths[index] < full_widths[index] for index in widths):
        omitted.append("the end of long values")
    if not omitted:
        return lines, ""
    return lines, f"Not shown: {', '.join(omitted)}. {PIPE_HINT}"


def _measure_columns(columns: Sequence[Column], rows: Sequence[Sequence[Line]]) -> dict[int, int]:
    """Return the full width of each column by its index. Empty columns are left out, except for the first."""
    widths = {}
    for index, cells in enumerate(zip(*rows, strict=True)):
        widest = max(map(measure, cells))
        if widest or index == 0:
            widths[index] = max(widest, measure(columns[index].heading))
    return widths


def _columns(table: Table) -> list[Column]:
    columns = []
    for column in table.columns:
        if isinstance(column, str):
            columns.append(Column(heading=column))
        else:
            columns.append(column)
    return columns


def _cells(table: Table) -> list[list[Line]]:
    return [list(map(_to_line, row)) for row in table.rows]


def _to_line(cell: object) -> Line:
    if isinstance(cell, Line | Span):
        return escape(Line(cell))
    return escape(Line(to_text(cell)))


def _hide_repeats(columns: Sequence[Column], rows: Sequence[Sequence[Line]]) -> Iterator[list[Line]]:
    above: list[str] = []
    for row in rows:
        texts = [str(cell) for cell in row]
        shown = []
        for count, (column, cell) in enumerate(zip(columns, row, strict=True), start=1):
            if column.hides_repeats and texts[:count] == above[:count]:
                shown.append(Line())
            else:
                shown.append(cell)
        yield shown
        above = texts


def _min_width(column: Column, full: int) -> int:
    """Return how narrow a column may become. *full* is the width of its widest cell or its heading."""
    if column.overflow == "truncate":
        limit = MIN_TRUNCATED_WIDTH
    elif column.overflow == "wrap":
        limit = min(max(MIN_WRAPPED_WIDTH, full // 2), MIN_PARAGRAPH_WIDTH)
    else:
        limit = full
    return max(min(full, limit), measure(column.heading))


def _wrapped_total(columns: Sequence[Column], full: dict[int, int]) -> int:
    """Return the width of a table whose text is wrapped as far as possible, but not truncated."""
    widths = []
    for index, size in full.items():
        if columns[index].overflow == "wrap":
            widths.append(_min_width(columns[index], size))
        else:
            widths.append(size)
    return _total(widths)


def _share_width(columns: Sequence[Column], full: dict[int, int], width: int) -> dict[int, int]:
    """Return the width of each column that fits beside the first one. Spare room goes to the narrowest columns."""
    widths = {index: _min_width(columns[index], size) for index, size in full.items()}

    def priority(index: int) -> tuple[bool, int]:
        return columns[index].overflow == "truncate" and widths[index] >= AMPLE_TRUNCATED_WIDTH, widths[index]

    while len(widths) > 1 and _total(list(widths.values())) > width:
        widths.popitem()
    for _ in range(width - _total(list(widths.values()))):
        if cramped := [index for index in widths if widths[index] < full[index]]:
            widths[min(cramped, key=priority)] += 1
    return widths


def _fit_row(
    row: dict[int, Line], columns: Sequence[Column], widths: dict[int, int], width: int, ellipsis: str
) -> Iterator[Line]:
    """Yield the lines of one row: the cells that fit side by side, then each other cell with its heading."""
    beside: list[list[Line]] = []
    under = {index: cell for index, cell in row.items() if index not in widths and str(cell)}
    for index, size in widths.items():
        cell = row[index]
        if columns[index].overflow == "truncate":
            cell = truncate(cell, size, ellipsis)
        lines = wrap(cell, size)
        if beside and max(map(measure, lines)) > size:
            # The cell has an unbreakable word, such as a URL, that is wider than its column. Print it under the row.
            under[index] = cell
            lines = []
        beside.append(lines)
    for cells in zip_longest(*beside, fillvalue=Line()):
        yield _join(cells, list(widths.values()))
    for index, cell in sorted(under.items()):
        start = Line(" " * UNDER_ROW_INDENT, Span(f"{columns[index].heading.lower()}:", "dim"), " ")
        if columns[index].overflow == "keep":
            yield Line(start, cell)
        else:
            yield from wrap(Line(start, cell), width)


def _total(widths: Sequence[int]) -> int:
    return sum(widths) + len(GAP) * (len(widths) - 1)


def _join(cells: Sequence[str | Line], widths: Sequence[int]) -> Line:
    """Align the cells of one line, without trailing padding."""
    parts: list[str | Line] = []
    padding = ""
    for cell, width in zip(cells, widths, strict=True):
        if str(cell):
            parts += padding, cell
            padding = ""
        padding += " " * (width - measure(cell)) + GAP
    return Line(*parts)
