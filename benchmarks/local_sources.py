"""A realistic environment and dotenv file, and what plain pydantic-settings needs to read them again."""

import os
import time
from operator import attrgetter
from pathlib import Path
from typing import Any
from unittest.mock import patch

from pydantic_settings import BaseSettings

from benchmarks.report import Figures
from benchmarks.settings_classes import create_class, local_values, nest, pushed_values

VARIABLES = 80
DOTENV_LINES = 20


class LocalSources:
    """Variables and a dotenv file in *directory*. Each sets five settings, and the rest belongs to other programs."""

    def __init__(self, directory: Path, *, is_small: bool) -> None:
        own = [(key.replace(".", "__").upper(), text) for key, text in local_values(is_small=is_small).items()]
        self.variables = _pad(dict(own[::2]), VARIABLES, "PLATFORM")
        path = directory / "local.env"
        lines = _pad(dict(own[1::2]), DOTENV_LINES, "COMPOSE")
        path.write_text("".join(f"{name}={text}\n" for name, text in lines.items()))
        self.class_keywords = {"env_file": str(path), "env_nested_delimiter": "__", "extra": "ignore"}


def _pad(variables: dict[str, str], count: int, prefix: str) -> dict[str, str]:
    return variables | {f"{prefix}_OPTION_{n}": f"/opt/vendor/{n}" for n in range(count - len(variables))}


class Rebuild:
    """What an application does without a library: it builds its `BaseSettings` class again, with the new values."""

    def __init__(self, directory: Path, *, is_small: bool) -> None:
        self._sources = LocalSources(directory, is_small=is_small)
        self._model = create_class(BaseSettings, is_small=is_small, **self._sources.class_keywords)
        self._values: dict[str, Any] = nest(pushed_values(is_small=is_small))
        self._local = local_values(is_small=is_small)

    def measure(self) -> Figures:
        """Return the milliseconds of CPU time for one object."""
        with patch.dict(os.environ, self._sources.variables, clear=True):
            start_s = time.thread_time()
            settings = self._model(**self._values)
            cpu_s = time.thread_time() - start_s
        for key, text in self._local.items():
            assert attrgetter(key)(settings) == text, f"the local sources did not set {key}"
        return [cpu_s * 1000]
