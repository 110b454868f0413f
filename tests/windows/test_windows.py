"""What differs on Windows. `tox -e windows` runs these tests."""

import os
import signal
import socket
import threading
from pathlib import Path

import pytest
from uvicorn import Server

from tars_settings import Settings, join
from tars_settings.cli.terminal.output import format_time
from tars_settings.connection.notifier import Notifier
from tars_settings.limits import MAX_INTEGER
from tars_settings.storage.private_files import write_private_file
from tars_settings.storage.replica import Replica
from tars_settings.testing import InMemoryFleet
from tars_settings.ui.local_server import serve
from tests.support.command_line import Person
from tests.support.waiting import wait_for_worker

pytestmark = pytest.mark.skipif(os.name != "nt", reason="only for Windows")


def test_ctrl_c_ends_a_wait() -> None:
    state = Notifier()

    def press_ctrl_c() -> None:
        with state.lock:  # It is free as soon as the main thread waits.
            signal.raise_signal(signal.SIGINT)

    with pytest.raises(KeyboardInterrupt):
        state.wait(lambda: threading.Thread(target=press_ctrl_c).start(), 3600)


def test_a_file_can_be_replaced_while_another_program_reads_it_for_a_moment(tmp_path: Path) -> None:
    path = tmp_path / "settings"
    write_private_file(path, b"old")
    with path.open("rb") as file:
        threading.Timer(0.2, file.close).start()
        write_private_file(path, b"new")
    assert path.read_bytes() == b"new"


def test_the_latest_time_in_a_message_can_be_shown() -> None:
    assert format_time(MAX_INTEGER) > "2500"


def test_messages_can_be_stored_on_another_computer(tmp_path: Path) -> None:
    replica = Replica(Path(f"//?/{tmp_path}", "replica.db"))  # The path begins like that of a share: //server/share
    replica.save({"topic": b"payload"})
    assert replica.load() == {"topic": b"payload"}


class AppSettings(Settings, service="app"):
    volume: int = 5


@pytest.mark.parametrize("editor", ["code --wait", "{}\\code.cmd --wait"])
def test_an_editor_can_be_a_script(
    tars_fleet: InMemoryFleet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, editor: str
) -> None:
    (tmp_path / "code.cmd").write_text("@>%2 echo volume = 6\n")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("VISUAL", editor.format(tmp_path))
    with join(AppSettings) as live:
        wait_for_worker(tars_fleet, "app")
        Person("ann", tmp_path).type("edit", "app")
        assert live.current.volume == 6


def test_the_page_does_not_share_its_port(tars_fleet: InMemoryFleet, monkeypatch: pytest.MonkeyPatch) -> None:
    """Wine refuses a port in use in any case, so this test looks at the option."""
    options = []
    option = (socket.SOL_SOCKET, socket.SO_REUSEADDR)
    monkeypatch.setattr(Server, "run", lambda _, sockets: options.append(sockets[0].getsockopt(*option)))
    serve(tars_fleet, open_browser=False)
    assert options == [0]
