"""Where the package words the problems that `status` shows."""

from typing import Any

from tars_settings.connection.client import Client
from tars_settings.connection.fork import diagnose_fork
from tars_settings.fleet.history.order_inversions import find_order_problems
from tars_settings.fleet.observer.observer import Observer
from tars_settings.live.joined_classes import JoinedClasses
from tars_settings.live.process.crash_detection import CrashLoop
from tars_settings.live.reports.status_builder import StatusBuilder
from tars_settings.protocol import problems

SOURCES: tuple[Any, ...] = (
    Client._report,
    Client._own_problems,
    CrashLoop.problems,
    StatusBuilder._own_problems,
    JoinedClasses.problems,
    JoinedClasses.update,
    Observer.problems,
    problems,
    diagnose_fork,
    find_order_problems,
)
"""The functions and modules that write problems as free text."""
