"""Files with all answers that people and programs get, and the comparison with the present answers.

A line without indentation names a command, a request or a view. The indented lines below it are the answer. To record
another command or request, add its line to the file, and type `RENEW_ANSWERS=1 pytest tests/answers`.
"""

import difflib
import json
import os
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

INDENT = "    "
WIDTH = 200
"""JSON that is not longer has one line."""
RENEW = "RENEW_ANSWERS"
HELP = f"""\
people or programs see other answers than before. If this is what you want, type

    {RENEW}=1 pytest tests/answers

and read `git diff tests/answers`: it shows the change as they see it.
"""
CHANGING_TEXT = {
    r"\b127\.0\.0\.1:\d+": "localhost",
    r"/[^\s\"]+/(ann|bob)\b": r"/home/\1",
    r"\b(_all|[a-z]+-worker):[\w-]{40,}": r"\1:mXK9tW0vPq...",
    r"\b[0-9a-f]{64}\b": "5ac19e07...",
    r"\b[0-9a-f]{32}\b": "053d84c2...",
    r'("fingerprint": ")-?[0-9a-f]+"': r'\g<1>15e5171b"',
    r'("id": ?")[0-9a-f]{8}"': r'\g<1>2eba7a5c"',
    r"\d{4}-\d\d-\d\d \d\d:\d\d": "2026-01-31 19:30",
    r"\b[1-9]\d{9}\b": "1790000000",
    r"\b\d+\.\d+\.\d+\b": "1.2.3",
    r"\b3h19m\b": "3h20m",
    r"\b\d+ (second|minute)s? ago\b": "just now",
    r'("seconds_left": )1[12]\d{3}\b': r"\g<1>12000",
    r'({"type":"null"}),({"\$ref":[^}]*})': r"\2,\1",  # The lowest and the newest msgspec disagree.
}
"""What differs each time, as a regular expression, and what the files have in its place."""


def replay(file: Path, ask: Callable[[str], str]) -> None:
    """Ask for everything in a file again, and compare the answers."""
    questions = [line for line in file.read_text().splitlines() if not line.startswith(INDENT)]
    compare(file, "".join(f"{line}\n{indent(ask(line)) if _is_question(line) else ''}" for line in questions))


def compare(file: Path, present: str) -> None:
    """Fail with a diff if a file does not have the present answers. To renew it, write them to the file."""
    if os.environ.get(RENEW):
        file.write_text(present)
    recorded = file.read_text() if file.exists() else ""
    assert present == recorded, "\n".join([HELP, *_diff(recorded.splitlines(), present.splitlines())])


def indent(text: str) -> str:
    """Return the lines of an answer as the files have them, without empty ones."""
    return "".join(f"{INDENT}{line.rstrip()}\n" for line in stabilise(text).splitlines() if line.strip())


def stabilise(text: str) -> str:
    """Return a text without what differs each time."""
    for pattern, replacement in CHANGING_TEXT.items():
        text = re.sub(pattern, replacement, text)
    return text


def lay_out(text: str) -> str:
    """Return JSON with a line for each object or list that contains no other one."""
    return _lay_out(json.loads(stabilise(text)), "")


def _lay_out(value: Any, margin: str) -> str:
    line = json.dumps(value, ensure_ascii=False)
    match value:
        case dict():
            parts = [(f"{json.dumps(key)}: ", part) for key, part in value.items()]
        case list():
            parts = [("", part) for part in value]
        case _:
            return line
    if len(line) <= WIDTH or not any(part and isinstance(part, dict | list) for _, part in parts):
        return line
    inner = f"{margin}  "
    content = ",\n".join(f"{inner}{name}{_lay_out(part, inner)}" for name, part in parts)
    return f"{line[0]}\n{content}\n{margin}{line[-1]}"


def _is_question(line: str) -> bool:
    return bool(line) and not line.startswith((INDENT, "#"))


def _diff(recorded: list[str], present: list[str]) -> Iterator[str]:
    """Yield the lines of a diff. Each part begins with the question whose answer has changed."""
    for line in difflib.unified_diff(recorded, present, "recorded", "present", n=1, lineterm=""):
        if start := re.match(r"@@ -(\d+)", line):
            first = int(start[1]) - 1
            questions = [number for number in range(first + 1) if _is_question(recorded[number])]
            yield ""
            if questions and questions[-1] != first:
                yield f" {recorded[questions[-1]]}"
        else:
            yield line
