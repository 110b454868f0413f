"""All tests fail if the library logs a defect, whatever they do with logging and threads."""

import logging
from collections.abc import Callable
from threading import Thread

import pytest

from tests.support.defects import collect_defects
from tests.support.processes import run_in_child

log = logging.getLogger("tars_settings")


def log_defect() -> None:
    try:
        raise ZeroDivisionError
    except ZeroDivisionError:
        log.exception("an unexpected error: please report it")


def log_defect_in_a_thread() -> None:
    thread = Thread(target=log_defect)
    thread.start()
    thread.join()


def log_defect_in_a_child() -> None:
    run_in_child(log_defect)


def log_defect_without_logging() -> None:
    log.disabled = True  # as `logging.config.dictConfig` does
    try:
        log_defect()
    finally:
        log.disabled = False


@pytest.mark.provokes_defects
@pytest.mark.parametrize("step", [log_defect_in_a_thread, log_defect_in_a_child, log_defect_without_logging])
def test_a_defect_is_noticed(step: Callable[[], None]) -> None:
    with collect_defects() as read_defects:
        step()
        assert "ZeroDivisionError" in read_defects()


def test_an_ordinary_error_is_no_defect() -> None:
    log.error("no microphone")
