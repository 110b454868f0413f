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
        # Python sets a stream to None if the process starts with that descriptor closed. Using the stream would fail.
        if getattr(sys, name) is None:
            setattr(sys, name, open(os.devnull, mode, encoding="utf-8"))  # noqa: SIM115
    if isinstance(sys.stdout, TextIOWrapper):
        # Print an escape sequence for a character that the terminal's encoding lacks, instead of raising an error.
        sys.stdout.reconfigure(errors="backslashreplace")
    try:
        if instruction := os.environ.get("_TARS_SETTINGS_COMPLETE"):
            from tars_settings.cli.completion import complete

            sys.exit(complete(instruction))
        from tars_settings.cli.app import run

        sys.exit(run(sys.argv[1:]))
    except KeyboardInterrupt:  # Ctrl-C during the imports, before `run` can handle it.
        sys.exit(130)
    except BrokenPipeError:
        # The program that reads the output has closed the pipe, as `head` does. Redirect stdout to the null device, or
        # Python's flush at exit would raise the same error again.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        sys.exit(1)


def start() -> NoReturn:
    """Run `main` as the console script, and skip interpreter shutdown, which is a noticeable part of a short run."""
    # Collect garbage less often, to save time: a command creates many objects, but few reference cycles.
    gc.set_threshold(100_000)
    try:
        main()
    except SystemExit as exit_:
        os._exit(int(exit_.code or 0))
