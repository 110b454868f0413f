"""Wrapping and table layout."""

import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tars_settings.cli.terminal import output
from tars_settings.cli.terminal.output import Result, show
from tars_settings.cli.terminal.style import Line, Span
from tars_settings.cli.terminal.table import Column, Table, fit, format_plain
from tars_settings.cli.terminal.wrapping import measure, truncate, wrap

KEY, VALUE = Column("KEY", "keep"), Column("VALUE", "truncate")
WORDS = st.lists(st.text("ab_日é", min_size=1, max_size=45), max_size=12).map(" ".join)


def fitted(table: Table, width: int) -> list[str]:
    lines, omitted = fit(table, width)
    return [*map(str, lines), *filter(None, [omitted])]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("one two three four five six", ["one two three four", "  five six"]),
        ("  one  two three four five", ["  one  two three", "    four five"]),
        ("see noise_floor_threshold_multiplier now", ["see", "  noise_floor_threshold_multiplier", "  now"]),
        ("then run `pip install -U x` again", ["then run", "  `pip install -U x`", "  again"]),
        ("To undo, run: tars-settings rollback api 7", ["To undo, run:", "  tars-settings rollback api 7"]),
        ("Run: tars-settings a 1; tars-settings b 2", ["Run:", "  tars-settings a 1;", "  tars-settings b 2"]),
        ("tars-settings keys add ben 0123", ["tars-settings keys add ben 0123"]),
        ("$ /opt/bin/tars-settings demo --ui", ["$ /opt/bin/tars-settings demo --ui"]),
        ("TARS_SETTINGS_STATE_DIR=/a b/c", ["TARS_SETTINGS_STATE_DIR=/a b/c"]),
        ('changed tools["front door"]', ["changed", ' tools["front door"]']),
        ("日本語 日本語 日本語 日本語", ["日本語 日本語 日本語", "  日本語"]),
        ("Enter the value (hidden): ", ["Enter the value", "  (hidden): "]),
    ],
)
def test_lines_break_at_spaces_outside_commands(text: str, expected: list[str]) -> None:
    assert [str(line) for line in wrap(Line(text), 20)] == expected


def test_a_style_continues_after_a_break() -> None:
    lines = wrap(Line("ok  ", Span("one two", "bad"), indent=4), 8)
    assert [line.render(colour=True) for line in lines] == ["ok  \x1b[31mone\x1b[0m", "    \x1b[31mtwo\x1b[0m"]


def test_wide_and_combining_characters_align() -> None:
    table = Table(("A", "B"), [("日本", "x"), ("e\u0301", "y"), ("🙂", "z")])
    assert fitted(table, 80) == format_plain(table) == ["A     B", "日本  x", "e\u0301     y", "🙂    z"]
    assert str(truncate(Line("日本語"), 4, "…")) == "日…"


def test_optional_columns_go_before_values_are_truncated() -> None:
    table = Table((KEY, VALUE, Column("TYPE", "drop")), [("url", "x" * 30, "string")])
    assert fitted(table, 43) == format_plain(table)
    assert fitted(table, 35)[1:] == ["url  " + "x" * 30, "Not shown: TYPE. Pipe the output to see everything."]
    assert fitted(table, 25)[1:] == [
        "url  " + "x" * 19 + "…",
        "Not shown: TYPE, the end of long values. Pipe the output to see everything.",
    ]


def test_a_message_without_room_moves_under_its_row() -> None:
    table = Table((KEY, "NOTE"), [("noise_floor_threshold_multiplier", "must be a number from 1 to 10, not 30")])
    assert fitted(table, 40)[1:] == [
        "noise_floor_threshold_multiplier",
        "    note: must be a number from 1 to 10,",
        "      not 30",
    ]


def test_only_a_terminal_hides_repeated_cells() -> None:
    columns = [Column(heading, "keep", hides_repeats=True) for heading in "AB"]
    table = Table((*columns, "C"), [("a", "x", 1), ("a", "x", 2), ("b", "x", 3)])
    assert fitted(table, 80)[1:] == ["a  x  1", "      2", "b  x  3"]
    assert format_plain(table)[2] == "a  x  2"


@given(st.lists(st.tuples(WORDS, WORDS, WORDS, WORDS), min_size=1, max_size=4), st.integers(1, 140))
def test_no_width_splits_a_name_or_loses_a_word(rows: list[tuple[str, str, str, str]], width: int) -> None:
    rows = [(key[:40].strip(), *rest) for key, *rest in rows]
    lines, _ = fit(Table((KEY, VALUE, "NOTE", "REASON"), rows), width)
    text = "\n".join(map(str, lines))
    for key, _, note, reason in rows:
        assert key in text
        assert {*note.split(), *reason.split()} <= set(text.split())
    for line in lines:
        assert measure(line) <= width or len(str(line).split()) == 1 or any(str(line) == row[0] for row in rows)


def test_only_a_terminal_limits_rows_and_cells(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(output, "MAX_ROWS", 2)
    result = Result(None, [Table((VALUE, "N"), [("x" * 1000, 1), ("y", 2), ("z", 3)])])
    show(result, as_json=False)
    assert capsys.readouterr().out.splitlines() == ["VALUE  N", "x" * 1000 + "  1", "y      2", "z      3"]
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    show(result, as_json=False)
    assert capsys.readouterr().out.splitlines()[3].startswith("and 1 more row")


def test_a_cell_cannot_send_control_characters() -> None:
    table = Table((KEY, VALUE), [(Span("a\x1b[2J"), Line("b\nc"))])
    assert fitted(table, 80)[1] == format_plain(table)[1] == r"a\x1b[2J  b\nc"
