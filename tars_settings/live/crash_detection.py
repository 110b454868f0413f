"""Telling a crash from an orderly exit, without a signal handler or an excepthook."""

import sys
from asyncio import CancelledError
from threading import main_thread


def find_crash_type(error: BaseException | None) -> str:
    """Return the name of an exception's type, or an empty string if the exception is an orderly way to stop.

    The first crash in an exception group stands for the group. The message is never used: it may contain a secret.
    """
    if error is None or isinstance(error, KeyboardInterrupt | CancelledError | GeneratorExit):
        return ""
    if isinstance(error, SystemExit) and error.code in (None, 0):
        return ""
    if isinstance(error, BaseExceptionGroup):
        for member in error.exceptions:
            if crash_type := find_crash_type(member):
                return crash_type
        return ""
    return type(error).__name__


def is_cancellation(error: BaseException | None) -> bool:
    """Return whether an exception, or any in its group, was thrown into a task or generator to end it."""
    if isinstance(error, BaseExceptionGroup):
        return any(is_cancellation(member) for member in error.exceptions)
    return isinstance(error, CancelledError | GeneratorExit)


def find_uncaught_exception() -> BaseException | None:
    """Return the exception that has ended the main thread, if any. Python keeps no record of a `SystemExit`."""
    if main_thread().is_alive():
        return None
    if hasattr(sys, "ps1"):
        return None  # An interactive session survives its exceptions.
    error: BaseException | None = getattr(sys, "last_value", None)
    if error is None or error.__traceback__ is None:
        return None
    if error.__traceback__.tb_frame.f_back is not None:
        return None  # It did not reach the outermost frame. Tkinter and pytest also store exceptions that they catch.
    return error
