"""A handle that is dropped without being started warns, because its settings receive no pushes."""

import gc
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from pydantic import ValidationError

from tars_settings import Settings, join
from tars_settings.errors import ConfigurationError

HEADER = """\
import atexit, threading
from tars_settings import Settings, join
class Api(Settings, service="api"):
    rate: int = 1
"""


class Api(Settings, service="api"):
    rate: int = 1


def stderr_of(program: str, directory: Path) -> str:
    """Run a program whose first line is line 5 of `app.py`."""
    (directory / "app.py").write_text(HEADER + program)
    return subprocess.run([sys.executable, "app.py"], cwd=directory, capture_output=True, text=True, check=True).stderr


@pytest.mark.parametrize(
    "program",
    [
        "join(Api)",
        "join(Api())",
        "live = join(Api)\nprint()\ndel live",
        "for _ in range(3): join(Api)",
        "threading.Thread(target=lambda: (threading.main_thread().join(), join(Api))).start()",
    ],
    ids=["class", "instance", "dropped later", "loop", "thread that outlives the main thread"],
)
def test_python_shows_one_warning_at_the_call(program: str, tmp_path: Path) -> None:
    stderr = stderr_of(program, tmp_path)
    assert "app.py:5: RuntimeWarning: join() was never started, so Api receives no pushes" in stderr
    assert stderr.count("RuntimeWarning") == 1


@pytest.mark.parametrize("program", ["live = join(Api)", "handles = [join(Api)]\natexit.register(handles.clear)"])
@pytest.mark.new_interpreter
def test_a_handle_that_lasts_until_shutdown_does_not_warn(program: str, tmp_path: Path) -> None:
    """`manage.py migrate` imports the module with Django's handle, and never starts it."""
    assert stderr_of(program, tmp_path) == ""


def start() -> None:
    join(Api).start()


def close() -> None:
    join(Api).close()


def fail_to_create() -> None:
    class Frozen(Api, frozen=True):
        pass

    with pytest.raises(TypeError, match="frozen"):
        join(Frozen())


def fail_to_configure() -> None:
    with pytest.raises(ConfigurationError, match="no service name"):
        join(Settings).start()


def fail_to_validate() -> None:
    class Required(Api):
        token: str

    with pytest.raises(ValidationError):
        join(Required).start()


@pytest.mark.parametrize("use", [start, close, fail_to_create, fail_to_configure, fail_to_validate])
def test_a_handle_that_was_not_forgotten_does_not_warn(
    use: Callable[[], None], recwarn: pytest.WarningsRecorder
) -> None:
    use()
    gc.collect()
    assert [str(warning.message) for warning in recwarn if warning.category is RuntimeWarning] == []
