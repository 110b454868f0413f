"""What programs and the page can request, as functions of plain values.

`application.py` makes a route of each method of `Routes`, and `openapi.py` describes it. So `settings` answers
`GET api/settings`.
"""

import inspect
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Annotated, Any

from msgspec import Meta, defstruct
from msgspec.structs import replace
from starlette.exceptions import HTTPException
from starlette.responses import StreamingResponse

from tars_settings.errors import PushError
from tars_settings.fleet.fleet import Fleet, require_snapshot
from tars_settings.fleet.history.log import PastPush
from tars_settings.fleet.in_use import ask_worker
from tars_settings.fleet.snapshot.diff import parse_edits
from tars_settings.fleet.snapshot.masking import masked_history, masked_settings
from tars_settings.limits import MAX_INTEGER
from tars_settings.protocol.names import ALL
from tars_settings.protocol.query import InUse
from tars_settings.protocol.reasons import as_free_text
from tars_settings.schema.parsing import write_text
from tars_settings.ui.answers import (
    MAX_PUSHES,
    PushAnswer,
    ServiceAnswer,
    SettingsAnswer,
    WorkersAnswer,
    describe_push,
    describe_result,
    list_services,
    list_settings,
    list_workers,
    search_workers,
)
from tars_settings.ui.page_state import MAX_WORKERS, check_text, describe_page
from tars_settings.ui.streams import stream_events, stream_state

ScopeName = Annotated[str, Meta(description="A service, `service@name` for one worker or a group, or `_all`")]
Count = Annotated[int, Meta(ge=0, le=MAX_INTEGER)]
Key = Annotated[str, Meta(description="A setting, such as `audio.gain`")]
SeenEpoch = Annotated[
    Count | None,
    Meta(description="The last push that the person knows. Refuse if a later one has changed one of the same keys"),
]


class Routes:
    """Answers requests about one fleet."""

    def __init__(self, fleet: Fleet, reveal_secrets: bool) -> None:
        self._fleet = fleet
        self._reveal_secrets = reveal_secrets

    # Reading

    def services(self) -> list[ServiceAnswer]:
        """Return all services, and how many of their workers have problems."""
        snapshot = self._fleet.snapshot()
        return list_services(snapshot, list_workers(snapshot, ALL))

    def settings(self, scope: ScopeName = ALL) -> SettingsAnswer:
        """Return the settings of a scope, with asterisks in place of secrets."""
        snapshot = require_snapshot(self._fleet, scope)
        return SettingsAnswer(
            scope, snapshot.last_epoch(scope), list_settings(snapshot, scope, ask_worker(self._fleet, scope))
        )

    def explain(
        self,
        scope: Annotated[str, Meta(description="A worker, such as `stt-worker@pi-3`")],
        key: Annotated[str, Meta(description="Without it, all settings are explained")] = "",
    ) -> list[InUse]:
        """Return what a worker uses, and where it has that from. Empty if it does not answer."""
        keys = [key] if key else []
        require_snapshot(self._fleet, scope, *keys)
        return list(ask_worker(self._fleet, scope, keys).values())

    def workers(
        self,
        scope: ScopeName = ALL,
        search: Annotated[str, Meta(description="Words in the name, groups, state or problems of a worker")] = "",
        limit: Annotated[Count, Meta(description="The largest number of workers in the answer")] = MAX_WORKERS,
    ) -> WorkersAnswer:
        """Return workers and their problems. Those with problems come first."""
        return search_workers(list_workers(require_snapshot(self._fleet, scope), scope), search, limit)

    def history(self, scope: ScopeName = ALL) -> list[PastPush]:
        """Return the pushes to a scope, the newest first, with asterisks in place of secrets."""
        return masked_history(require_snapshot(self._fleet, scope), scope)

    def events(self, scope: ScopeName = ALL) -> StreamingResponse:
        """Send a server-sent event for each push from now on, and for each worker whose state or problems change."""
        require_snapshot(self._fleet, scope)
        return stream_events(self._fleet, scope)

    def state(
        self,
        scope: str = "",
        search: str = "",
        words: str = "",
        push: Count = 0,
        other: str = "",
        before: Count = 0,
        pushes: Count = MAX_PUSHES,
        **options: Any,
    ) -> StreamingResponse:
        """Send all that the page shows, and again after each change. It differs from release to release."""
        options |= {"can_reveal": self._reveal_secrets}
        describe = partial(describe_page, self._fleet, scope, search, words, push, other, before, pushes, **options)
        return stream_state(self._fleet, describe)

    def plan(self, scope: ScopeName, epoch: Count) -> dict[str, Any]:
        """Return what an undo would push, with texts as people type them, and the `seen_epoch` for it."""
        snapshot = self._fleet.snapshot(scope)
        changes = snapshot.plan_rollback(scope, epoch)
        masked = replace(changes, values=snapshot.mask(scope, changes.values))
        return describe_push(snapshot, scope, masked) | {"seen_epoch": snapshot.last_epoch(scope)}

    def check(
        self, scope: ScopeName, key: Key, text: Annotated[str | None, Meta(description="null stands for no value")]
    ) -> dict[str, str | bool | None]:
        """Return what a typed text means, or why it cannot be pushed."""
        return check_text(self._fleet, scope, key, text)

    def reveal(self, scope: ScopeName, key: Key) -> str | None:
        """Return a secret. No other route does."""
        if not self._reveal_secrets:
            raise HTTPException(403, "this application does not show secrets")
        snapshot = self._fleet.snapshot(scope)
        for setting in snapshot.settings(scope):
            if setting.info.key == key:
                return write_text(snapshot.schema(scope), key, setting.value)
        raise PushError(f"{scope} has no setting {key}")

    # Changing. The options are those of `Fleet.push`.

    def push(
        self,
        scope: ScopeName,
        values: Annotated[Mapping[str, Any], Meta(description="New values by key")] = {},
        texts: Annotated[
            Mapping[str, str | None], Meta(description="New values as people type them, such as `10m`")
        ] = {},
        unset: Annotated[
            Sequence[str], Meta(description="Keys that return to the value of `_all`, or to the default")
        ] = (),
        reason: Annotated[str, Meta(description="Shown in the history")] = "",
        for_s: Annotated[Count, Meta(description="After how many seconds the values end. 0 means never")] = 0,
        expect_epoch: Annotated[Count | None, Meta(description="Refuse unless the last push has this number")] = None,
        seen_epoch: SeenEpoch = None,
        force: Annotated[bool, Meta(description="Push also what workers would refuse")] = False,
        **options: Any,
    ) -> PushAnswer:
        """Change settings, and return the answers of the workers."""
        snapshot = self._fleet.snapshot(scope)
        settings = (
            masked_settings(snapshot, scope, *texts, in_use=ask_worker(self._fleet, scope, texts)) if texts else []
        )
        edited, removed = parse_edits(snapshot, scope, texts, {setting.info.key: setting.value for setting in settings})
        options |= {"unset": [*unset, *removed], "reason": as_free_text(reason), "for_s": for_s, "force": force}
        options |= {"expect_epoch": expect_epoch, "seen_epoch": seen_epoch}
        return describe_result(self._fleet.push(scope, {**values, **edited}, **options))

    def undo(self, scope: ScopeName, epoch: Count, seen_epoch: SeenEpoch = None, **options: Any) -> PushAnswer:
        """Take back a push, and return the answers of the workers."""
        return describe_result(self._fleet.roll_back(scope, epoch, seen_epoch=seen_epoch, **options))


class Operation:
    """A method of `Routes`, and the request that calls it."""

    def __init__(self, function: Callable[..., Any], method: str = "GET", *, reveals: bool = False) -> None:
        signature = inspect.signature(function)
        arguments = [p for p in signature.parameters.values() if p.name not in ("self", "options")]
        fields: list[Any] = [(p.name, p.annotation, *([] if p.default is p.empty else [p.default])) for p in arguments]
        self.function = function
        self.method = method
        self.reveals = reveals
        """Whether the answer is a secret. Then the log names who has requested it."""
        self.path = f"/api/{function.__name__}"
        """The path below the one where the application is mounted."""
        self.question = defstruct(f"{function.__name__.title()}Request", fields, forbid_unknown_fields=bool(fields))
        """The type of the query or of the body. It has the arguments of the function."""
        self.answer = signature.return_annotation
        """The type of the answer."""
        self.has_options = "options" in signature.parameters
        """Whether the function takes `by`, the person who sends the request, and perhaps more."""


OPERATIONS = (
    Operation(Routes.services),
    Operation(Routes.settings),
    Operation(Routes.explain),
    Operation(Routes.workers),
    Operation(Routes.history),
    Operation(Routes.events),
    Operation(Routes.state),
    Operation(Routes.plan),
    Operation(Routes.push, "POST"),
    Operation(Routes.undo, "POST"),
    Operation(Routes.check, "POST"),
    Operation(Routes.reveal, "POST", reveals=True),
)
