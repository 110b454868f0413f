"""Telling a crash from an orderly exit."""

import sys
from asyncio import CancelledError
from types import SimpleNamespace

import click
import pytest

from tars_settings.live.process import crash_detection
from tars_settings.live.process.crash_detection import find_crash_type, find_uncaught_exception, is_cancellation


class Done(click.exceptions.Exit):
    pass


class Exit(RuntimeError):  # noqa: N818
    """Typer has a class of its own."""

    exit_code = 0


@pytest.mark.parametrize(
    ("error", "crash_type", "is_cancelled"),
    [
        (None, "", False),
        (KeyboardInterrupt(), "", False),
        (SystemExit(), "", False),
        (SystemExit(0), "", False),
        (SystemExit(1), "SystemExit", False),
        (click.exceptions.Exit(0), "", False),
        (click.exceptions.Exit(3), "Exit", False),
        (Done(), "", False),
        (Exit(), "", False),
        (click.Abort(), "Abort", False),
        (CancelledError(), "", True),
        (GeneratorExit(), "", True),
        (KeyError("secret"), "KeyError", False),
        (BaseExceptionGroup("", [KeyboardInterrupt(), SystemExit(0)]), "", False),
        (BaseExceptionGroup("", [CancelledError(), ExceptionGroup("", [OSError()]), KeyError()]), "OSError", True),
    ],
)
def test_an_exception_is_a_crash_unless_it_is_an_orderly_way_to_stop(error, crash_type, is_cancelled):
    assert (find_crash_type(error), is_cancellation(error)) == (crash_type, is_cancelled)


@pytest.mark.parametrize("obstacle", [None, "running", "interactive", "caught", "never raised", "no exception"])
def test_only_an_exception_that_has_ended_the_main_thread_is_uncaught(monkeypatch, obstacle):
    traceback = SimpleNamespace(tb_frame=SimpleNamespace(f_back="caller" if obstacle == "caught" else None))
    error = SimpleNamespace(__traceback__=None if obstacle == "never raised" else traceback)
    monkeypatch.setattr(crash_detection, "has_main_thread_ended", lambda: obstacle != "running")
    monkeypatch.setattr(sys, "last_value", None if obstacle == "no exception" else error, raising=False)
    if obstacle == "interactive":
        monkeypatch.setattr(sys, "ps1", ">>> ", raising=False)
    assert find_uncaught_exception() is (None if obstacle else error)
