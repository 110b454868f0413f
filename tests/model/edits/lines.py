"""The edits of one line, each with its equivalent push."""

import json
import re
from typing import Any, NamedTuple

from tests.model.edits.site import SCOPES, Push
from tests.model.reference import UNSET, Items

SETTING = re.compile(r"(?P<comment># )?(?P<key>[\w.-]+) = (?P<value>.*)")


class Line(NamedTuple):
    text: str
    key: str
    value: Any
    is_set: bool
    """Whether the line is not commented out."""


class Edit(NamedTuple):
    old: Line | None
    """The line that is replaced, or None to add one."""
    new: str
    equivalent: Push

    @property
    def is_uncommenting(self):
        """Whether the edit only removes the comment sign."""
        return self.old is not None and self.old.text == f"# {self.new}"

    def apply_to(self, text):
        if self.old is None:
            return f"{text}{self.new}\n"
        return text.replace(f"\n{self.old.text}\n", f"\n{self.new}\n")


class File:
    """The file that `edit` has shown for a scope. Each method returns the possible edits of one kind."""

    def __init__(self, text, scope, application, ledger):
        self._scope, self._application, self._ledger = scope, application, ledger
        self.lines = []
        for match in filter(None, map(SETTING.fullmatch, text.splitlines())):
            value = _to_pushed(json.loads(match["value"]))
            self.lines.append(Line(match[0], match["key"], value, is_set=not match["comment"]))

    def change_value(self):
        for line in self.lines:
            if self._application.is_leaf(line.key):
                value = self._application.new_value(line.key)
                if value != line.value:
                    yield Edit(line, _format(line.key, value), Push(self._scope, line.key, value))

    def change_entry(self):
        """Change or add one value inside a line's JSON object."""
        for line in self.lines:
            for key in filter(self._application.is_leaf, self._application.keys_below(line.key)):
                *path, name = key.removeprefix(f"{line.key}.").split(".")
                value, edited = self._application.new_value(key), _to_pushed(line.value)
                parent = _find_object(edited, path)
                if parent is not None and parent.get(name, UNSET) != value:
                    parent[name] = value
                    yield Edit(line, _format(line.key, edited), Push(self._scope, key, value))

    def remove_entry(self):
        """Remove an entry that this scope has pushed from a line's JSON object, where an unset removes it for good.

        `intentions/` judges the removal of an entry that a default or a wider scope has too.
        """
        wider = SCOPES[: SCOPES.index(self._scope)]
        for line in self.lines:
            if not isinstance(line.value, dict) or not self._ledger.replaces_default([*wider, self._scope], line.key):
                continue
            for name in line.value:
                key = f"{line.key}.{name}"
                if self._ledger.sets([self._scope], key) and not self._ledger.sets(wider, key):
                    others = {other: value for other, value in line.value.items() if other != name}
                    yield Edit(line, _format(line.key, others), Push(self._scope, key))

    def uncomment(self):
        for line in self.lines:
            if not line.is_set:
                yield Edit(line, line.text.removeprefix("# "), Push(self._scope, line.key, line.value))

    def comment_out(self):
        for line in self.lines:
            if line.is_set:
                yield Edit(line, f"# {line.text}", Push(self._scope, line.key))

    def add_line(self):
        """Add a line for a setting, which may have a line already, or for a part of a dict."""
        for key in filter(self._application.is_leaf, self._application.shape.keys):
            value = self._application.new_value(key)
            if not any(line.key == key and line.value == value for line in self.lines):
                yield Edit(None, _format(key, value), Push(self._scope, key, value))


KINDS = (File.change_value, File.change_entry, File.remove_entry, File.uncomment, File.comment_out, File.add_line)


def _format(key, value):
    return f"{key} = {json.dumps(value)}"


def _find_object(value, path):
    for name in path:
        value = value.get(name) if isinstance(value, dict) else None
    return value if isinstance(value, dict) else None


def _to_pushed(value):
    """Return a copy of a JSON value, with lists as the reference model has them."""
    if isinstance(value, dict):
        return {name: _to_pushed(inner) for name, inner in value.items()}
    if isinstance(value, list):
        return Items(map(_to_pushed, value))
    return value
