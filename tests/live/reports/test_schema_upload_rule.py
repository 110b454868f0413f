"""When a worker uploads a schema again (H1), without a broker."""

import pytest

from tars_settings.live.reports.status_readback import SchemaUploads

SCHEMA, WILL = "schema", b"will"
DAY_S = 86_400


def connect(uploads: SchemaUploads, now_s: float = 0, *, is_frugal: bool = True) -> None:
    uploads.on_connected(WILL, is_frugal=is_frugal)
    uploads.on_caught_up(now_s, has_found_loss=False)


def start(*, is_frugal: bool = True, is_read_back: bool = True) -> SchemaUploads:
    """Return the state after a first session, in which the worker has sent its schema and a status."""
    uploads = SchemaUploads()
    connect(uploads, is_frugal=is_frugal)
    assert uploads.take_if_due(SCHEMA)
    uploads.on_status_published(b"first")
    if is_read_back:
        uploads.on_status_retained(b"first")
    return uploads


def is_uploaded_after_reconnect(uploads: SchemaUploads, retained: bytes, status: bytes = b"second") -> bool:
    """Run a session in which the broker first sends *retained*, and then answers the read-back."""
    connect(uploads)
    is_uploaded = uploads.take_if_due(SCHEMA)
    uploads.on_status_published(status)
    uploads.on_status_retained(retained)
    uploads.on_status_retained(status)
    uploads.on_read_back_ended()
    return is_uploaded or uploads.take_if_due(SCHEMA)


@pytest.mark.parametrize("retained", [WILL, b"first"])
def test_a_message_of_the_previous_session_saves_the_upload_again_and_again(retained: bytes) -> None:
    uploads = start()
    assert not is_uploaded_after_reconnect(uploads, retained)
    assert not is_uploaded_after_reconnect(uploads, WILL, b"third")


@pytest.mark.parametrize("retained", [b"second", b"from a backup"])
def test_any_other_status_does_not_save_the_upload(retained: bytes) -> None:
    assert is_uploaded_after_reconnect(start(), retained)


def test_a_status_that_both_sessions_published_does_not_save_the_upload() -> None:
    assert is_uploaded_after_reconnect(start(), b"first", status=b"first")


def test_an_upload_that_may_not_have_arrived_is_repeated() -> None:
    assert is_uploaded_after_reconnect(start(is_read_back=False), WILL)


def test_the_will_of_a_session_that_ended_before_it_could_notice_a_loss_does_not_save_the_upload() -> None:
    uploads = start()
    uploads.on_connected(WILL, is_frugal=True)
    assert is_uploaded_after_reconnect(uploads, WILL)


def test_a_denied_schema_is_uploaded_after_the_next_catch_up() -> None:
    uploads = start()
    uploads.on_denied(SCHEMA)
    assert not uploads.take_if_due(SCHEMA)
    uploads.on_caught_up(60, has_found_loss=False)
    assert uploads.take_if_due(SCHEMA)


@pytest.mark.parametrize(
    ("is_frugal", "after_s", "is_due"),
    [(False, 66, False), (False, 540, True), (True, 7920, False), (True, DAY_S, True)],
)
def test_a_catch_up_repeats_only_an_old_upload(is_frugal: bool, after_s: float, is_due: bool) -> None:
    uploads = start(is_frugal=is_frugal)
    uploads.on_caught_up(after_s, has_found_loss=False)
    assert uploads.take_if_due(SCHEMA) == is_due
