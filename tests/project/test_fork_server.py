"""A program that the fork server starts behaves like one in a new interpreter."""

import os
import signal
import socket
import subprocess
import sys
from contextlib import nullcontext
from unittest.mock import patch

import pytest

from tests.support.fork_server.client import ForkServers
from tests.support.fork_server.shells import python_search_path

pytestmark = [pytest.mark.new_interpreter, pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")]

PROGRAM = """
import atexit, os, sys, threading
print(sys.argv[1:], sys.path, os.getcwd(), os.environ["ROOM"], __name__, input(), sys.stdout.line_buffering)
threading.Thread(target=lambda: threading.main_thread().join() or print("thread")).start()
atexit.register(lambda: print("atexit", repr(sys.last_value)))
print("pydantic" in sys.modules, "tars_settings" in sys.modules, file=sys.stderr)
raise ValueError("crash")
"""


@pytest.fixture(scope="module")
def servers():
    servers = ForkServers()
    yield servers
    servers.close()


@pytest.mark.parametrize("arguments", [["-c", PROGRAM], ["-P", "-c", PROGRAM], ["-m", "program"], ["program.py"]])
def test_it_has_the_same_arguments_streams_and_shutdown(servers, arguments, tmp_path):
    (tmp_path / "program.py").write_text(PROGRAM)
    options = {"env": os.environ | {"ROOM": "attic", "PYTHONPATH": "lib"}, "cwd": tmp_path, "input": b"typed\n"}
    results = []
    for context in (nullcontext(), servers.installed()):
        with context:
            results.append(
                subprocess.run([sys.executable, *arguments, "x"], **options, capture_output=True, check=False)
            )
    new, forked = results
    assert (forked.returncode, forked.stdout) == (1, new.stdout)
    assert new.stdout.endswith(b"thread\natexit ValueError('crash')\n")
    assert (new.stderr.splitlines()[0], forked.stderr.splitlines()[0]) == (b"False False", b"True False")


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_a_signal_ends_it(servers, number):
    # Python misses a signal that arrives just before a blocking read, so the program wakes up regularly.
    command = [sys.executable, "-c", "import time\nprint(flush=True)\nwhile True: time.sleep(0.01)"]
    with servers.installed(), subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        process.send_signal(number)
        assert process.wait() == -number


def run_python(program, **options):
    return subprocess.check_output([sys.executable, "-c", program], text=True, **options).strip()


def test_a_missing_directory_is_an_error_in_the_caller(servers, tmp_path):
    with servers.installed(), pytest.raises(FileNotFoundError):
        run_python("pass", cwd=tmp_path / "missing")


def test_it_inherits_the_current_umask(servers):
    with servers.installed():
        run_python("pass")
        former = os.umask(0o123)
        try:
            assert run_python("import os; print(oct(os.umask(0)))") == "0o123"
        finally:
            os.umask(former)


def test_the_dynamic_linker_gets_its_variables(servers, tmp_path):
    folders = f"{tmp_path}:{os.environ.get('LD_LIBRARY_PATH', tmp_path)}"
    with servers.installed():
        at_startup = run_python(
            "print(open('/proc/self/environ').read())", env=os.environ | {"LD_LIBRARY_PATH": folders}
        )
    assert f"LD_LIBRARY_PATH={folders}" in at_startup


def test_a_startup_hook_on_the_search_path_runs(servers, tmp_path):
    (tmp_path / "sitecustomize.py").write_text("print('hook')")
    with servers.installed():
        assert run_python("pass", env=os.environ | {"PYTHONPATH": str(tmp_path)}) == "hook"


def test_a_module_on_the_search_path_shadows_a_preloaded_one(servers, tmp_path):
    (tmp_path / "yaml.py").write_text("print('own')")
    with servers.installed():
        assert run_python("import yaml", env=os.environ | {"PYTHONPATH": str(tmp_path)}) == "own"


def test_an_interrupted_start_does_not_give_its_process_id_to_the_next_one(servers):
    with servers.installed():
        with patch.object(socket.socket, "recv", side_effect=TimeoutError), pytest.raises(TimeoutError):
            run_python("pass")
        command = [sys.executable, "-c", "import os; print(os.getpid())"]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            assert int(process.stdout.read()) == process.pid


def start_shell(search_path, script, **options):
    variables = os.environ | {"PATH": f"{search_path}:{os.environ['PATH']}"}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    return subprocess.Popen(["sh", "-c", script], env=variables, text=True, **pipes, **options)


def test_a_command_of_a_shell_has_the_same_arguments_streams_and_exit_code(servers, tmp_path):
    (tmp_path / "program.py").write_text(PROGRAM)
    script = f"cd '{tmp_path}'; echo typed | ROOM=attic python program.py 'a b'; echo exit $?"
    results = []
    for context in (nullcontext(), servers.installed()):
        with context, python_search_path() as path, start_shell(path, script, stderr=subprocess.PIPE) as shell:
            results.append(shell.communicate())
    (new_output, new_errors), (forked_output, forked_errors) = results
    assert forked_output == new_output
    assert new_output.endswith("exit 1\n")
    assert (new_errors.splitlines()[0], forked_errors.splitlines()[0]) == ("False False", "True False")


WAITING = """exec python -c 'import signal, sys, time
signal.signal(signal.SIGINT, lambda *_: sys.exit(7))
print(flush=True)
while True: time.sleep(0.1)'"""


@pytest.mark.parametrize(("number", "exit_code"), [(signal.SIGINT, 7), (signal.SIGTERM, 143), (signal.SIGKILL, -9)])
def test_a_signal_ends_a_command_of_a_shell(servers, number, exit_code):
    with servers.installed(), python_search_path() as path, start_shell(path, WAITING) as shell:
        shell.stdout.readline()
        shell.send_signal(number)
        assert shell.stdout.read() == "", "the program has closed its output too"
        assert shell.wait() == exit_code


def test_a_command_of_a_shell_does_not_outlive_its_search_path(servers):
    with servers.installed(), python_search_path() as path:
        shell = start_shell(path, WAITING)
        shell.stdout.readline()
    with shell:
        assert shell.wait() == 128 + signal.SIGKILL
