"""A voice assistant whose model loads for as long as a test says. Earlier releases can run this module too.

The state is in files of the working directory, so that the worker can be in any process. `python slow_loads.py` runs a
worker until its input ends.
"""

import os
import sys
import time
from pathlib import Path

from tars_settings import Settings, join


class Stt(Settings, service="stt"):
    model: str = "tiny"
    beam: int = 1


def hold(model: str) -> None:
    """Make each load of a model last until `release`."""
    Path(f"{model}.began").unlink(missing_ok=True)
    Path(f"{model}.held").touch()


def release(model: str) -> None:
    Path(f"{model}.held").unlink()


def damage(model: str) -> None:
    """Make each load of a model end with an exception."""
    Path(f"{model}.damaged").touch()


def repair(model: str) -> None:
    Path(f"{model}.damaged").unlink()


def has_begun(model: str) -> bool:
    """Return whether a load has begun since `hold`."""
    return Path(f"{model}.began").exists()


def loaded(process_id: int | None = None) -> list[str]:
    """Return the models that a process has loaded itself, in order."""
    path = Path(f"{process_id or os.getpid()}.loaded")
    return path.read_text().split() if path.exists() else []


def swap_model(change) -> None:
    directory, model = Path.cwd(), change.new.model
    (directory / f"{model}.began").touch()
    while (directory / f"{model}.held").exists():
        time.sleep(0.01)
    if (directory / f"{model}.damaged").exists():
        raise OSError(model)
    with open(directory / f"{os.getpid()}.loaded", "a") as file:
        print(model, file=file)


if __name__ == "__main__":
    live = join(Stt)
    live.on_change(swap_model, "model")
    with live:
        sys.stdin.read()
