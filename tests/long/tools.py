"""Workers inside the real tools that trace, compile or bundle a program: `.ci/run -e tools,bundle`.

They use the installed package, never the checkout. `--installpkg WHEEL` tries another release.
"""

import os
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from tests.support.waiting import wait_until

pytestmark = [pytest.mark.timeout(900), pytest.mark.new_interpreter]

CONFIG = """
from pydantic import BaseModel
from tars_settings import Settings

class Audio(BaseModel):
    scale: float = 3.0

class App(Settings, service="app"):
    gain: float = 2.0
    audio: Audio = Audio()
"""
WORKER = """
import sys
from config import App
from tars_settings import fetch, join

settings = fetch(App, timeout_s=30)

def amplify(x):
    return x * settings.gain * settings.audio.scale

sample = 1.0
with join(settings):
    {set_up}
    for _ in sys.stdin:
        print(float(amplify(sample)), flush=True)
"""
COMPILED_MODULES = (
    "live.fetch",
    "live.live",
    "live.process.crash_detection",
    "live.run.run",
    "live.run.start_steps",
    "logs",
    "settings.fingerprints.digests",
    "settings.fingerprints.source_code",
    "settings.model",
    "settings.reads",
    "settings.state.bytecode",
    "settings.state.construction",
    "settings.state.known_samples",
    "settings.state.methods",
    "tracebacks",
)
"""Those that start a worker, or use frames or code objects. Nuitka needs ten times as long for the whole package."""

with_and_without_recording = pytest.mark.parametrize("recording", ["", "yes"], ids=["default", "recording"])


def write_program(directory: Path, set_up: str) -> Path:
    (directory / "config.py").write_text(CONFIG)
    (directory / "worker.py").write_text(WORKER.format(set_up=set_up))
    return directory / "worker.py"


def assert_follows_a_push(operator, command, **variables):
    pipe = subprocess.PIPE
    with subprocess.Popen(command, env=os.environ | variables, stdin=pipe, stdout=pipe, text=True) as worker:

        def compute() -> str:
            print(file=worker.stdin, flush=True)
            return worker.stdout.readline().strip()

        assert compute() == "6.0"
        wait_until(lambda: any(it.status.schemas for it in operator.workers()))
        result = operator.push("app", {"gain": 5, "audio.scale": 7})
        assert (list(result.applied), compute()) == (["app@pi-3"], "35.0")
    assert worker.returncode == 0


def test_a_function_that_pytorch_has_compiled_follows_a_push(operator, tmp_path):
    set_up = "import torch; sample = torch.ones(1); amplify = torch.compile(amplify, backend='eager', fullgraph=True)"
    assert_follows_a_push(operator, [sys.executable, write_program(tmp_path, set_up)])


@pytest.fixture(scope="module")
def nuitka_program(tmp_path_factory) -> Path:
    """A program beside a copy of the library, in which an extension module replaces the compiled sources."""
    directory = tmp_path_factory.mktemp("nuitka")
    package = shutil.copytree(Path(sysconfig.get_path("purelib"), "tars_settings"), directory / "tars_settings")
    options = ["--module", "--nofollow-imports", "--lto=no", "--disable-cache=ccache"]
    options += [f"--include-module=tars_settings.{module}" for module in COMPILED_MODULES]
    variables = os.environ | {"NUITKA_UPDATE_CHECK": "never", "CFLAGS": "-O0", "CCFLAGS": "-O0", "PYTHONPATH": "."}
    subprocess.run([sys.executable, "-m", "nuitka", *options, package.name], cwd=directory, env=variables, check=True)
    for module in ("__init__", *COMPILED_MODULES):
        package.joinpath(*module.split(".")).with_suffix(".py").unlink()
    return write_program(directory, "assert sys.modules['tars_settings.settings.reads'].__compiled__")


@with_and_without_recording
def test_a_library_that_nuitka_has_compiled_follows_a_push(nuitka_program, operator, recording):
    assert_follows_a_push(operator, [sys.executable, nuitka_program], TARS_SETTINGS_RECORD_READS=recording)


@pytest.fixture(scope="module")
def bundle(tmp_path_factory) -> Path:
    """The executable that PyInstaller builds, with the option from the platform notes."""
    directory = tmp_path_factory.mktemp("pyinstaller")
    program = write_program(directory, "assert sys.frozen")
    command = [sys.executable, "-m", "PyInstaller", "--hidden-import", "_cffi_backend", program]
    subprocess.run(command, cwd=directory, check=True)
    return directory / "dist" / "worker" / "worker"


@with_and_without_recording
def test_a_pyinstaller_bundle_follows_a_push(bundle, operator, recording):
    assert_follows_a_push(operator, [bundle], TARS_SETTINGS_RECORD_READS=recording)
