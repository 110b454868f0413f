"""What a command has reported is on its host's disk by then, so that a power cut cannot undo it."""

import os
import shutil
import threading
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import Mock, patch

import pytest

from tars_settings.cli import command, pushing
from tars_settings.errors import StorageError
from tars_settings.fleet import session as session_module
from tars_settings.fleet.credentials.credentials import MESSAGES_FILE
from tars_settings.protocol.crypto import Signer
from tars_settings.storage.replica import Replica
from tests.support.command_line import TOPICS, Person
from tests.support.slow_loads import Stt, damage, hold, swap_model

CANARY = "--canary", "board", "--bake", "1s"
FULL_DISK = "the disk is full"
BEN, CY = (Signer(bytes([number]) * 32).public_key for number in (1, 2))
TRUST_CHANGES = {
    "add": ["keys", "add", "cy", CY],
    "remove": ["keys", "remove", "ben"],
    "revoke": ["keys", "revoke", "ben"],
    "rotate root": ["keys", "rotate", "root"],
    "rotate read": ["keys", "rotate", "read", "--finish"],
}


@pytest.fixture
def board(ann, broker, set_runtime, join, slow_loads):
    """A worker whose first push is saved. After that, only a command's own request or its exit saves anything."""
    set_runtime(broker.url, callback_wait_s=60, save_delay_s=3600)
    live = join("board", Stt)
    live.on_change(swap_model, "model")
    ann.type("push", "stt", "beam=2")
    return live


@pytest.fixture
def history_after_cut(ann, broker, tmp_path, monkeypatch):
    """Cuts the power as each result is printed. Returns the revisions that the disk had at the last cut."""
    survivor = Person("survivor", tmp_path, ann.fleet)
    show = command.show

    def cut_and_show(*arguments):
        shutil.copytree(state_directory(ann), state_directory(survivor), dirs_exist_ok=True)
        show(*arguments)

    def read_history():
        monkeypatch.setattr(command, "show", show)
        broker.restart(empty=True)
        return list_revisions(survivor)

    monkeypatch.setattr(command, "show", cut_and_show)
    return read_history


def state_directory(person):
    return Path(person.environment["TARS_SETTINGS_STATE_DIR"])


def list_revisions(person):
    return sorted((push["scope"], push["epoch"]) for push in person.read("history"))


def answer_yes(monkeypatch):
    monkeypatch.setattr(pushing, "confirm", lambda _: True)


def press_ctrl_c(monkeypatch):
    hold("base")  # The worker then holds its acknowledgement back.

    def show(text):
        if "1 worker" in text:
            raise KeyboardInterrupt

    monkeypatch.setattr(pushing, "progress", contextmanager(lambda: (yield show)))


@pytest.mark.parametrize(
    ("arguments", "prepare"),
    [
        pytest.param(["push", "stt", "model=base"], None, id="push"),
        pytest.param(["unset", "stt", "beam"], None, id="unset"),
        pytest.param(["rollback", "stt"], None, id="rollback"),
        pytest.param(["apply", "fleet.yaml"], None, id="apply"),
        pytest.param(["push", "stt", "model=cut"], answer_yes, id="rollback at the prompt"),
        pytest.param(["push", "stt", "model=base"], press_ctrl_c, id="ctrl-c"),
        pytest.param(["push", "stt", "model=cut", *CANARY], None, id="aborted rollout"),
    ],
)
def test_a_printed_push_is_on_disk(ann, board, history_after_cut, monkeypatch, arguments, prepare):
    Path("fleet.yaml").write_text("stt: {model: base}\nstt@board: {beam: 3}")
    damage("cut")
    if prepare:
        prepare(monkeypatch)
    ann.run(*arguments)
    board.close()
    saved = history_after_cut()
    assert len(saved) > 1
    assert saved == list_revisions(ann)


@contextmanager
def saving_pushes_with(save):
    """Call *save* before the operator's messages are written."""
    write = Replica.save

    def save_and_write(replica, messages):
        if replica._path.name == MESSAGES_FILE:
            save()
        write(replica, messages)

    with patch.object(Replica, "save", save_and_write):
        yield


def full_disk():
    return saving_pushes_with(Mock(side_effect=StorageError(FULL_DISK)))


@pytest.mark.parametrize("options", [(), CANARY], ids=["push", "rollout"])
def test_a_push_that_cannot_be_saved_warns_once_and_succeeds(ann, board, options):
    with full_disk():
        output = ann.type("push", "stt", "model=base", *options)
    assert " ".join(output.split()).count(FULL_DISK) == 1


def test_an_aborted_rollout_that_cannot_be_saved_warns_once(ann, board):
    damage("cut")
    with full_disk():
        output = " ".join(ann.type("push", "stt", "model=cut", *CANARY, exit_code=1).split())
    assert "aborted" in output
    assert output.count(FULL_DISK) == 1


@pytest.fixture(params=TRUST_CHANGES)
def trust_change(request, ann, broker, set_runtime):
    """A command that changes the trust document. Only its own request or its exit saves anything."""
    set_runtime(broker.url, save_delay_s=3600)
    ann.type("keys", "add", "ben", BEN)
    if request.param == "rotate read":
        ann.type("keys", "rotate", "read")
    return TRUST_CHANGES[request.param]


def read_saved_trust(person):
    return Replica(next(person.state_dir.rglob(MESSAGES_FILE))).load()[TOPICS.trust]


def test_a_printed_change_of_the_trust_document_is_on_disk(ann, trust_change, monkeypatch):
    before, when_printed = read_saved_trust(ann), []
    monkeypatch.setattr(command, "show", lambda *_: when_printed.append(read_saved_trust(ann)))
    ann.type(*trust_change)
    assert when_printed == [read_saved_trust(ann)] != [before]


def test_a_trust_document_that_cannot_be_saved_warns_once_and_succeeds(ann, trust_change):
    with full_disk():
        result = ann.run(*trust_change, "--json")
    assert (result.exit_code, result.stderr.count(FULL_DISK), result.stdout.count(FULL_DISK)) == (0, 1, 0)


def test_status_saves_a_revocation_that_a_full_disk_has_missed(ann, broker):
    ann.type("keys", "add", "ben", BEN)
    with full_disk():
        ann.type("keys", "revoke", "ben")
    ann.run("status")
    broker.restart(empty=True)
    assert BEN not in ann.type("keys", "list")


def test_ctrl_c_during_the_save_still_reports_the_new_root_key(ann, monkeypatch):
    monkeypatch.setattr(session_module.Session, "save_pushes", Mock(side_effect=KeyboardInterrupt))
    output = ann.type("keys", "rotate", "root")
    assert "Stopped waiting" in output
    assert "TARS_SETTINGS_ROOT_ID=" in output


def test_a_new_fleet_that_cannot_be_saved_warns_once_and_succeeds(broker, tmp_path):
    with full_disk():
        result = Person("ben", tmp_path).run("init", broker.url, "--json")
    assert (result.exit_code, result.stderr.count(FULL_DISK), result.stdout.count(FULL_DISK)) == (0, 1, 0)


def test_an_import_that_cannot_be_saved_fails(ann, tmp_path):
    backup = tmp_path / "fleet.jsonl"
    ann.type("export", backup)
    with full_disk():
        assert FULL_DISK in ann.type("import", backup, exit_code=3)


def test_a_push_warns_if_the_disk_does_not_respond(ann, board, monkeypatch):
    may_write = threading.Event()
    save_pushes = session_module.Session.save_pushes

    def save_briefly(session):
        with patch.object(session_module, "TIMEOUT_S", 0.0), saving_pushes_with(may_write.wait):
            try:
                return save_pushes(session)
            finally:
                may_write.set()

    monkeypatch.setattr(session_module.Session, "save_pushes", save_briefly)
    assert "has not saved the change yet" in ann.type("push", "stt", "model=base")


@pytest.mark.parametrize("options", [(), CANARY], ids=["push", "rollout"])
def test_ctrl_c_during_the_save_still_reports_the_push(ann, board, monkeypatch, options):
    monkeypatch.setattr(session_module.Session, "save_pushes", Mock(side_effect=KeyboardInterrupt))
    output = " ".join(ann.type("push", "stt", "model=base", *options, exit_code=1).split())
    assert "of stt is published and stays in effect" in output


def test_an_apply_saves_each_scope_once(ann, board):
    scopes = [f"stt@host{number}" for number in range(20)]
    Path("fleet.yaml").write_text("".join(f"{scope}: {{beam: 3}}\n" for scope in scopes))
    with patch.object(Replica, "save", autospec=True, side_effect=Replica.save) as save:
        ann.type("apply", "fleet.yaml", "--force")
    topics = [topic for call in save.call_args_list for topic in call.args[1] if "stt@host" in topic]
    assert len(topics) == len(scopes)


@contextmanager
def listing_at_last_sync(directory):
    """Yield a list that holds the names in a directory when it was last synced. A power cut returns to those."""
    names, fsync = [], os.fsync

    def record_and_sync(descriptor):
        if os.path.samestat(os.fstat(descriptor), directory.stat()):
            names[:] = list_keys(directory)
        fsync(descriptor)

    with patch.object(os, "fsync", record_and_sync):
        yield names


def list_keys(directory):
    return sorted(path.name for path in directory.iterdir() if path.suffix in (".key", ".env"))


@pytest.mark.posix
@pytest.mark.parametrize("steps", [["root"], ["read", "read --finish"]], ids=["root", "read"])
def test_the_last_step_of_a_key_rotation_is_synced(ann, steps):
    directory = state_directory(ann)
    with listing_at_last_sync(directory) as synced:
        for step in steps:
            ann.type("keys", "rotate", *step.split())
    assert synced == list_keys(directory)


@pytest.mark.posix
def test_the_keys_of_a_new_fleet_are_synced(broker, tmp_path):
    ben = Person("ben", tmp_path)
    directory = state_directory(ben)
    with listing_at_last_sync(directory) as synced:
        ben.type("init", broker.url)
    assert synced == ["operator.env", "root.key"]
