"""Terminal I/O: prints results as tables or JSON, shows progress, and prompts the user."""

import json
import os
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import datetime
from getpass import getpass
from shutil import get_terminal_size
from typing import IO, Any

from msgspec import Struct
from msgspec.structs import asdict, replace

from tars_settings.cli.terminal.style import Line, has_colour, styled, terminal_width
from tars_settings.cli.terminal.table import Table as Table
from tars_settings.cli.terminal.table import fit, format_plain
from tars_settings.cli.terminal.wrapping import escape, wrap
from tars_settings.cli.usage import UsageError
from tars_settings.durations import format_duration
from tars_settings.errors import StorageError
from tars_settings.limits import LATEST_UNIX_S
from tars_settings.progress import Description
from tars_settings.text import plural, printable

EXIT_DIFFERENT = 4
"""The exit code when `apply --dry-run` finds drift, or `check` finds a value that would be lost."""
EXIT_UNVERIFIED = 5
"""The exit code when `check` cannot verify a change, or `get` cannot tell a value."""
UNCHANGED = "Nothing was changed."
"""Printed whenever the user declines a prompt."""
MAX_ROWS = 5_000
"""The most rows of a table on a terminal, because any member of the fleet can invent workers. `--json` shows all."""
PROGRESS_INTERVAL_S = 1.0
"""How long a step runs before its status line appears, and the time between updates."""
PASTE_INTERVAL_S = 0.1
"""Lines that arrive within this interval count as one paste."""

_has_status_line = threading.Event()


class Result(Struct, frozen=True):
    """The output and exit code of a command, or of one of its steps."""

    data: object
    """Printed with `--json`: structs, dicts, lists and scalars. Field names are a stable interface."""
    text: Iterable[str | bytes | Line | Table] = ()
    """The human-readable output. Lines given as bytes are written unescaped unless stdout is a terminal."""
    notes: Sequence[str | Line] = ()
    """Warnings, and hints with a style of their own. They go to stderr, so they do not disturb scripts."""
    exit_code: int = 0
    is_verbatim: bool = False
    """Whether the text is the content of a file, such as a script, so that its lines must not be wrapped."""


def show(result: Result, as_json: bool) -> None:
    """Print a result. Raises StorageError if stdout cannot be written, for example on a full disk."""
    try:
        if as_json:
            # Control characters could manipulate the terminal, but `json.dumps` already escapes them.
            write(json.dumps(result.data, default=_to_plain))
        else:
            _show_text(result)
        sys.stdout.flush()
    except BrokenPipeError:
        # The program that reads the output has closed the pipe, as `head` does. Do not turn this error into a
        # StorageError below, because `main` handles it by exiting quietly.
        raise
    except OSError as error:
        with suppress(OSError):
            # Close stdout, or Python's flush at exit would raise the same error again.
            sys.stdout.close()
        raise StorageError(f"the output cannot be written: {error.strerror}") from None
    for note in result.notes:
        warn(note)


def is_standard_output(file: str) -> bool:
    """Return whether a file argument means stdout: `-`, or a path such as /dev/stdout.

    If it does, the command must print nothing else there.
    """
    # `samefile` raises if the file does not exist yet, and on Windows, which has no /dev/stdout.
    with suppress(OSError):
        return file == "-" or os.path.samefile(file, "/dev/stdout")
    return False


def write(line: str | bytes) -> None:
    """Write a line to stdout."""
    if isinstance(line, bytes):
        sys.stdout.flush()
        sys.stdout.buffer.write(line + b"\n")
    else:
        sys.stdout.write(f"{line}\n")


def warn(text: str | Line, end: str = "\n") -> None:
    """Write a line to stderr, with control characters escaped. A string is styled as a warning."""
    if _has_status_line.is_set():
        _write_status_line("")
    sys.stderr.write(_render(styled(text, "warning") if isinstance(text, str) else text, sys.stderr) + end)
    sys.stderr.flush()


def is_terminal() -> bool:
    """Return whether stdout is a terminal, where a command may show a more compact view."""
    return sys.stdout.isatty()


def _to_plain(value: Any) -> object:
    """Convert a struct to a dict, including fields at their default, and a set to a list."""
    return asdict(value) if isinstance(value, Struct) else list(value)


def to_local_time(unix_s: float) -> datetime:
    """Convert a Unix timestamp to local time. One that is too large for a date becomes the latest date."""
    return datetime.fromtimestamp(min(unix_s, LATEST_UNIX_S))


def format_time(unix_s: float) -> str:
    """Format a Unix timestamp in local time."""
    return to_local_time(unix_s).strftime("%Y-%m-%d %H:%M")


def is_interactive() -> bool:
    """Return whether stdin and stderr are terminals, so the user can be prompted."""
    return sys.stdin.isatty() and sys.stderr.isatty()


def confirm(question: str, *, default: bool = False) -> bool:
    """Prompt for yes or no. Enter selects the default. Returns False after Ctrl-D, or without a terminal."""
    return ask_yes_or_no(question, default=default) is True


def ask_yes_or_no(question: str, *, default: bool | None = None) -> bool | None:
    """Prompt for yes or no. Returns None after Ctrl-D, or without a terminal.

    Enter selects the default. Without one, it repeats the question: use that if both answers change something.
    """
    answers = {"y": True, "yes": True, "n": False, "no": False, "": default}
    choices = {True: "Y/n", False: "y/N", None: "y/n"}[default]
    while is_interactive():
        warn(styled(f"{question} [{choices}]:", "strong"), end=" ")
        line = sys.stdin.readline()
        if not line:
            # The user has pressed Ctrl-D, which leaves the cursor after the question. End that line.
            warn("")
            return None
        answer = answers.get(line.strip().lower())
        if answer is not None:
            return answer
    return None


def prompt_hidden(question: str) -> str:
    """Prompt for a secret without echo. A pasted value may span several lines."""
    try:
        import select
        import termios
    except ImportError:
        # Windows has no `termios`, so use `getpass`, which reads a single line.
        return getpass(printable(question))
    terminal = sys.stdin.fileno()
    shown = termios.tcgetattr(terminal)
    hidden = [*shown[:3], shown[3] & ~termios.ECHO, *shown[4:]]
    lines: list[bytes] = []
    try:
        termios.tcsetattr(terminal, termios.TCSAFLUSH, hidden)
        warn(styled(question, "strong"), end="")
        while not lines or select.select([terminal], [], [], PASTE_INTERVAL_S)[0]:
            lines.append(os.read(terminal, 65536))
            if not lines[-1]:
                break
    finally:
        termios.tcsetattr(terminal, termios.TCSAFLUSH, shown)
        warn("")
    # The terminal silently cuts a line at 4095 bytes, so a line of that length is probably an incomplete secret.
    if any(len(line.rstrip(b"\n")) >= 4095 for line in lines):
        raise UsageError("the terminal truncated a long line: save the value in a file, and use KEY@FILE")
    return b"".join(lines).decode(sys.stdin.encoding, "surrogateescape").rstrip("\r\n")


@contextmanager
def progress() -> Iterator[Callable[[str], object]]:
    """Yield a function that shows a status line on a terminal. The line is cleared on exit."""
    try:
        yield _write_status_line
    finally:
        _write_status_line("")


def _write_status_line(text: str) -> None:
    if sys.stderr.isatty():
        width = get_terminal_size().columns - 1
        sys.stderr.write(f"\r{printable(text)[:width]:{width}}\r")
        sys.stderr.flush()
        (_has_status_line.set if text else _has_status_line.clear)()


@contextmanager
def show_if_slow(description: Description) -> Iterator[None]:
    """Show a status line with the elapsed time, once the block has run for a second. The line is cleared on exit."""
    is_done, start_s = threading.Event(), time.monotonic()

    def update() -> None:
        if not is_done.wait(PROGRESS_INTERVAL_S):
            # If the terminal is gone, writing raises OSError. The block then goes on without a status line.
            with suppress(OSError), progress() as show_progress:
                while True:
                    text = description if isinstance(description, str) else description()
                    show_progress(f"{text} ({format_duration(time.monotonic() - start_s)})")
                    if is_done.wait(PROGRESS_INTERVAL_S):
                        break

    thread = threading.Thread(target=update, name="tars-settings-progress", daemon=True)
    # `start` raises RuntimeError if the process can have no more threads. The block then runs without a status line.
    with suppress(RuntimeError):
        thread.start()
    try:
        yield
    finally:
        is_done.set()
        if thread.is_alive():
            thread.join()


def _render(line: Line, stream: IO[str]) -> str:
    """Return a line as a stream shows it: wrapped and styled for a terminal, and otherwise plain."""
    width = terminal_width(stream)
    lines = wrap(escape(line), width) if width else [line]
    return "\n".join(part.render(colour=has_colour(stream)) for part in lines)


def _show_text(result: Result) -> None:
    has_table = is_after_table = False
    for part in result.text:
        if isinstance(part, Table):
            if part.rows:
                if has_table:
                    write("")
                _show_table(part)
                has_table = is_after_table = True
            continue
        if is_after_table and is_terminal() and str(part):
            write("")
        is_after_table = False
        if isinstance(part, bytes):
            write(printable(part.decode(errors="replace")) if is_terminal() else part)
        else:
            line = Line(part) if isinstance(part, str) else part
            write(line.render(colour=False) if result.is_verbatim else _render(line, sys.stdout))


def _show_table(table: Table) -> None:
    width = terminal_width(sys.stdout)
    if width is None:
        write("\n".join(format_plain(table)))
        return
    ellipsis = "…" if (sys.stdout.encoding or "").lower().startswith("utf") else "..."
    lines, omitted = fit(replace(table, rows=table.rows[:MAX_ROWS]), width, ellipsis)
    write("\n".join(line.render(colour=has_colour(sys.stdout)) for line in lines))
    if len(table.rows) > MAX_ROWS:
        write(f"and {plural(len(table.rows) - MAX_ROWS, 'more row')}: --json shows all of them")
    if omitted:
        write(_render(styled(omitted, "dim"), sys.stdout))
