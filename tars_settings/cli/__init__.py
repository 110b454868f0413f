"""The command line: `tars-settings`, or `python -m tars_settings`.

This package holds the click application and the code that commands share. The commands are in `commands`, the
text formats that they read and write in `formats`, and their human-readable output in `views` and `terminal`.
"""

import gc
import os
import sys
from io import TextIOWrapper
from typing import NoReturn


def main() -> NoReturn:
    """Run the command in `sys.argv`, and raise SystemExit with its exit code."""
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:  # The process was started with this descriptor closed.
            setattr(sys, name, open(os.devnull, mode, encoding="utf-8"))  # noqa: SIM115
    if isinstance(sys.stdout, TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace")  # The terminal's encoding may not cover all of Unicode.
    try:
        if instruction := os.environ.get("_TARS_SETTINGS_COMPLETE"):
            from tars_settings.cli.completion import complete

            sys.exit(complete(instruction))
        from tars_settings.cli.app import run

        sys.exit(run(sys.argv[1:]))
    except KeyboardInterrupt:  # Ctrl-C during the imports, before `run` can handle it.
        sys.exit(130)
    except BrokenPipeError:  # The reader closed the pipe, as `head` does.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # The flush at exit would fail again.
        sys.exit(1)


def start() -> NoReturn:
    """Run `main` as the console script, and skip interpreter shutdown, which is a noticeable part of a short run."""
    gc.set_threshold(100_000)  # Imports and statuses create many objects but few cycles, so collections find little.
    try:
        main()
    except SystemExit as exit_:
        os._exit(int(exit_.code or 0))
