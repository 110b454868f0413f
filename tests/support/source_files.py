"""Python modules that a test writes more than once."""

import shutil
from pathlib import Path


def rewrite_module(path: Path, source: str) -> None:
    """Write a module, and discard its bytecode. Python notices no change of the same size within one second."""
    path.write_text(source)
    shutil.rmtree(path.parent / "__pycache__", ignore_errors=True)
