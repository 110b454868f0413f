"""The part of `Fleet` that rollouts are built on."""

from abc import abstractmethod
from copy import copy
from typing import Any, Self

from tars_settings.config import FleetConfig
from tars_settings.fleet.push.result import PushResult, WorkerKey
from tars_settings.fleet.session import Session
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.reasons import RolloutStep


class Operator:
    """The methods that `Fleet` implements and documents."""

    def __init__(self, config: FleetConfig) -> None:
        self.config: FleetConfig = config
        self._rollout_step: RolloutStep | None = None

    @property
    @abstractmethod
    def _session(self) -> Session: ...

    @abstractmethod
    def snapshot(self, *scopes: str) -> FleetSnapshot:
        """Return the current state of the fleet, including *scopes*."""

    @abstractmethod
    def refresh(self) -> None:
        """Block until everything that is on the broker has been read."""

    @abstractmethod
    def wait_for_news(self, seen: object = None, timeout_s: float | None = None) -> object:
        """Block until the fleet has changed."""

    @abstractmethod
    def check(self, *arguments: Any, **options: Any) -> tuple[WorkerKey, ...]:
        """Validate a push without publishing it."""

    @abstractmethod
    def try_signing(self, *arguments: Any, **options: Any) -> None:
        """Sign a push without publishing it."""

    @abstractmethod
    def push(self, *arguments: Any, **options: Any) -> PushResult:
        """Change settings."""

    @abstractmethod
    def roll_back(self, *arguments: Any, **options: Any) -> PushResult:
        """Roll back a push."""

    def _signing(self, step: RolloutStep | None) -> Self:
        """Return a view of this fleet whose pushes are signed as a step of a rollout. It shares the connection."""
        view = copy(self)
        view._rollout_step = step
        return view
