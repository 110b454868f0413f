"""The overview's animation of the quickstart. `tox -e pictures` regenerates it."""

import os
from html import escape
from pathlib import Path

from tests.docs.reader import DOCS, read_blocks

CHARACTER = 8
LINE = 20
FRAME = """<svg xmlns="http://www.w3.org/2000/svg" width="760" height="{height}" viewBox="0 0 760 {height}">
<style>
rect {{ fill: #14211f }}
text {{ fill: #e3ecea; font: 13px ui-monospace, Menlo, Consolas, "DejaVu Sans Mono", monospace }}
.title {{ fill: #9db4b0; font-family: sans-serif }}
.new {{ fill: #6fe0cb }}
.cover {{ display: none }}
@media (prefers-reduced-motion: no-preference) {{
  .cover {{ display: inline; animation: type 9s steps({characters}) infinite }}
  .new {{ animation: appear 9s step-end infinite }}
}}
@keyframes type {{ 0%, 8% {{ transform: none }} 38%, 100% {{ transform: translateX({width}px) }} }}
@keyframes appear {{ 0% {{ opacity: 0 }} 42%, 100% {{ opacity: 1 }} }}
</style>
{terminals}
</svg>
"""


def draw_line(text: str, number: int, style: str = "") -> str:
    """Draw a line of a terminal. Its width is the same with every font."""
    width = f' textLength="{len(text) * CHARACTER}"' if len(text) > 1 else ""
    return f'<text class="{style}" x="16" y="{24 + number * LINE}"{width}>{escape(text)}</text>'


def draw_terminal(y: int, title: str, lines: list[str]) -> str:
    """Draw a terminal at a height of the picture."""
    height = 16 + (len(lines) + 1) * LINE
    inside = "\n".join(['<rect width="760" height="100%" rx="8"/>', draw_line(title, 0, "title"), *lines])
    return f'<svg y="{y}" width="760" height="{height}">\n{inside}\n</svg>'


def read_transcripts(section: str) -> list[list[str]]:
    """Return the lines of each console block in a section of the quickstart."""
    blocks = read_blocks(DOCS / "quickstart.rst", section)
    return [block.text.splitlines() for block in blocks if block.language == "console"]


def draw_push() -> str:
    """Draw what the quickstart shows of a push: the terminals of the worker and of the operator."""
    (start,) = read_transcripts("Start a worker")
    push, change, *_ = read_transcripts("Change a setting")
    typed = len(push[0]) * CHARACTER
    worker = [draw_line(line, number) for number, line in enumerate(start, 1)]
    worker += [draw_line(line, len(worker) + number, "new") for number, line in enumerate(change, 1)]
    operator = [draw_line(push[0], 1), f'<rect class="cover" x="16" y="{12 + LINE}" width="{typed}" height="18"/>']
    operator += [draw_line(line, number, "new") for number, line in enumerate(push[1:], 2)]
    height = 32 + (len(worker) + 1) * LINE
    terminals = [draw_terminal(0, "Worker", worker), draw_terminal(height - 8, "Operator", operator)]
    return FRAME.format(height=height + 88, characters=len(push[0]), width=typed, terminals="\n".join(terminals))


def test_the_moving_picture_shows_what_the_quickstart_says() -> None:
    if directory := os.environ.get("PICTURES"):
        (Path(directory) / "push.svg").write_text(draw_push())
    assert (DOCS / "images" / "push.svg").read_text() == draw_push()
