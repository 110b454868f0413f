"""The judge of one edit: either nothing was published, or workers hold their value with exactly that edit applied.

Two services get the same pushes, and only one is edited. The worker of the other shows what the edit must apply to,
also after a temporary value has expired and the wider scope has changed. Values are compared by their `repr`, which
tells types and orders apart.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import reduce
from operator import getitem
from types import new_class
from typing import Any

from pydantic import TypeAdapter, ValidationError, create_model

from tars_settings import PushError, Settings
from tars_settings.protocol.names import quote_name
from tars_settings.testing import InMemoryFleet
from tests.model.intentions.cases import TTL_S, Case, Push, to_plain

KEY = "value"


def to_key(path: tuple[str, ...]) -> str:
    return ".".join([KEY, *map(quote_name, path)])


class Service:
    def __init__(self, fleet: InMemoryFleet, name: str, case: Case) -> None:
        self._fleet, self.name = fleet, name
        self.scope = f"{name}@east" if case.is_in_group else name
        default = TypeAdapter(case.kind.annotation).validate_python(case.default)
        base = new_class("Base", (Settings,), {"service": name})
        fields: dict[str, Any] = {KEY: (case.kind.annotation, default)}
        self.worker = fleet.join(create_model("App", __base__=base, **fields), instance="one", groups=["east"])
        for push in case.pushes:
            self.push(push)

    def push(self, push: Push) -> None:
        scope = f"{self.name}@east" if push.is_to_group else self.name
        self._fleet.push(scope, {to_key(push.path): push.value}, for_s=push.for_s, strict=False, by="ben")

    @property
    def held(self) -> Any:
        return to_plain(getattr(self.worker.current, KEY))


class Trial:
    def __init__(self, fleet: InMemoryFleet, name: str, seed: str, *, can_stop: bool = False) -> None:
        self.fleet, self.case = fleet, Case(seed)
        self.edited = Service(fleet, name, self.case)
        self._untouched = Service(fleet, f"{name}-untouched", self.case)
        self.intention = self.case.draw_intention(self.edited.held, can_stop=can_stop)
        self._revision = fleet.last_epoch(self.edited.scope)
        self.log = [f"seed {seed}: {self.case.kind.annotation} = {self.case.default}"]
        self.log += [*map(str, self.case.pushes), f"{self.edited.scope}: {self.intention}"]

    def push_other_entry(self, *, is_to_group: bool) -> bool:
        """Let a colleague change an entry that the user does not. Return whether there is one."""
        push = self.case.draw_other_entry(self._untouched.held, self.intention, is_to_group=is_to_group)
        if push:
            self.log.append(f"a colleague: {push}")
            self.edited.push(push)
            self._untouched.push(push)
            self._revision = self.fleet.last_epoch(self.edited.scope)
        return push is not None

    def judge(self, perform: Callable[[Trial], None]) -> bool:
        """Let a user perform the intention, and check the workers. Return whether something was published."""
        try:
            perform(self)
            self.fleet.settle()
            self.fleet.refresh()
            revision = self.fleet.last_epoch(self.edited.scope)
            is_published = revision != self._revision
            if self.intention.verb == "stop":
                self._check_stop()
            elif is_published:
                self._check_edit(revision)
            else:
                self._check_refusal()
        except Exception as error:
            error.add_note("\n".join(self.log))
            raise
        finally:
            self.edited.worker.close()
            self._untouched.worker.close()
        return is_published

    def _check_stop(self) -> None:
        held = self.edited.held
        self.fleet.advance(TTL_S + 1)
        assert repr(held) == repr(self._untouched.held), "Stop differs from an expiry"

    def _check_edit(self, revision: int) -> None:
        assert repr(self.edited.held) == self._expected(), "after the edit"
        if any(push.for_s for push in self.case.pushes):
            self.fleet.advance(TTL_S + 1)
            assert repr(self.edited.held) == self._expected(), "after the expiry"
        if self.case.is_in_group and self.push_other_entry(is_to_group=False):
            assert repr(self.edited.held) == self._expected(), "after a push to the service"
        self.fleet.roll_back(self.edited.scope, revision)
        self.fleet.settle()
        assert repr(self.edited.held) == repr(self._untouched.held), "after the rollback"

    def _check_refusal(self) -> None:
        """A refusal is wrong if one dotted push does what the user wants, and an operator could know that it will."""
        assert repr(self.edited.held) == repr(self._untouched.held)
        kind, intention = self.case.kind, self.intention
        # A dotted key would publish a secret name, and only workers know what an unset leaves of a secret default.
        if kind.has_secret_names or (intention.verb == "delete" and kind.is_secret and self.case.default):
            return
        key = to_key(intention.path)
        try:
            if intention.verb == "delete":
                self.fleet.push(self.edited.scope, unset=[key])
            else:
                value = reduce(getitem, intention.path, intention.apply_to(self.edited.held))
                self.fleet.push(self.edited.scope, {key: value})
        except PushError:
            return
        is_right_now = repr(self.edited.held) == self._expected()
        self.fleet.advance(TTL_S + 1)
        assert not (is_right_now and repr(self.edited.held) == self._expected()), "refused, but a dotted push works"

    def _expected(self) -> str:
        expected = self.intention.apply_to(self._untouched.held)
        # A worker fills in the defaults of a model. If the value is invalid, no worker can hold what the user meant.
        with suppress(ValidationError):
            if self.case.shape[-1] == "model":
                expected = to_plain(TypeAdapter(self.case.kind.annotation).validate_python(expected))
        return repr(expected)
