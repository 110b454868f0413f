"""The changes that an operator can ask for, as commands and as requests."""

import json
from dataclasses import dataclass, field
from typing import Any

TTL_S = 600


@dataclass(frozen=True)
class Edit:
    """What a change sets and unsets in one scope."""

    scope: str
    values: dict[str, Any] = field(default_factory=dict)
    unset: tuple[str, ...] = ()
    cancelled: tuple[str, ...] = ()
    """The keys whose temporary values end."""

    @property
    def keys(self):
        return (*self.values, *self.unset, *self.cancelled)


@dataclass(frozen=True)
class Push:
    """A `push`, or an `unset` if the edit has no values."""

    edit: Edit
    is_temporary: bool = False
    force: bool = False
    over_http: bool = False

    @property
    def command(self):
        if self.edit.values:
            words = ["push", self.edit.scope, *(f"{key}:={_to_json(it)}" for key, it in self.edit.values.items())]
        else:
            words = ["unset", self.edit.scope, *self.edit.unset]
        if self.is_temporary:
            words += ["--for", f"{TTL_S}s"]
        return [*words, "--force"] if self.force else words

    @property
    def request(self):
        for_s = TTL_S if self.is_temporary else 0
        edit = self.edit
        return {"scope": edit.scope, "values": edit.values, "unset": edit.unset, "for_s": for_s, "force": self.force}

    def __str__(self):
        return " ".join(self.command) + (" (over HTTP)" if self.over_http else "")


@dataclass(frozen=True)
class Rollback:
    scope: str
    epoch: int | None = None
    to: int | None = None

    @property
    def command(self):
        if self.to is not None:
            return ["rollback", self.scope, "--to", str(self.to)]
        if self.epoch is not None:
            return ["rollback", self.scope, str(self.epoch)]
        return ["rollback", self.scope]

    def __str__(self):
        return " ".join(self.command)


@dataclass(frozen=True)
class Apply:
    desired: dict[str, dict[str, Any]]
    """The contents of the file: values by scope."""
    options: tuple[str, ...] = ()

    def __str__(self):
        return " ".join(["apply", _to_json(self.desired), *self.options])


def _to_json(value):
    return json.dumps(value, separators=(",", ":"))
