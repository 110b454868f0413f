"""Checks the output of a dry run against what the change then did to each application."""

from dataclasses import dataclass
from typing import Any, NamedTuple

from tests.model.answers import granted
from tests.model.answers.reasons import is_local, may_reject, misses_new_name
from tests.model.answers.releases import NEW_NAME, RESTART_ONLY, VALIDATED
from tests.model.answers.values import ABSENT, DEFAULT, canonical, leaves, look_up, matches, overlap

OTHER_NEW_VALUE = ("unknown", "stronger", "other_new", "hidden", "local", "model_default", "merged", "retried")
"""The kinds of caveat that say that a worker does not, or may not, get the new value."""
OTHER_OLD_VALUE = (*OTHER_NEW_VALUE, "other_old", "rejected_old", "local_old")
LOCAL = ("hidden", "local", "model_default", "merged", "local_old")


class Line(NamedTuple):
    """One line of a diff."""

    key: str
    old: Any
    new: Any


@dataclass(frozen=True)
class Moment:
    """The running applications before or after a change."""

    objects: dict
    rejected_keys: dict
    local_keys: dict

    @classmethod
    def observe(cls, world):
        rejected_keys, local_keys = {}, {}
        for application in world.running("app"):
            rejected_keys[application] = [key for key in VALIDATED if may_reject(world, application, key)]
            local_keys[application] = [key for key in application.release.keys if is_local(application, key)]
        return cls(world.read_objects(), rejected_keys, local_keys)


def parse_lines(preview):
    lines = []
    for difference in preview["differences"]:
        key = ".".join([difference["key"], *difference.get("path", ())])
        lines.append(Line(key, _parse_side(difference, "old"), _parse_side(difference, "new")))
    return lines


def _parse_side(difference, side):
    is_default = difference.get(f"{side}_source") == "default" and not difference.get("path")
    return difference.get(side, DEFAULT if is_default else ABSENT)


def check_previews(world, previews, before, after):
    """*previews* has one preview for each scope that the change was pushed to."""
    for preview in previews:
        _check_counts(world, preview)
        for application in world.running(preview["scope"]):
            prediction = Prediction(world, preview, application, before, after)
            prediction.check_lines()
            prediction.check_caveats()
            prediction.check_rejections()
    for application, old in before.objects.items():
        own = [
            Prediction(world, it, application, before, after) for it in previews if it["scope"] in application.scopes
        ]
        new = after.objects[application]
        for key in leaves("", old).keys() | leaves("", new).keys():
            if look_up(old, key) != look_up(new, key):
                assert any(it.mentions(key) for it in own), f"the preview omits that {key} changes on {application}"
        if old[RESTART_ONLY] != new[RESTART_ONLY] and application.needs_restart:
            assert any(it.names_restart for it in own), f"the preview omits a restart of {application}"


def _check_counts(world, preview):
    scope, impact = preview["scope"], preview["impact"]
    named = {name for caveat in impact["caveats"] for name in caveat["workers"]}
    assert named <= {application.name for application in world.members(scope)}, f"a caveat is outside {scope}"
    excepted = {name for it in impact["caveats"] if it["kind"] in OTHER_NEW_VALUE for name in it["workers"]}
    receiving = [application for application in world.running(scope) if application.name not in excepted]
    assert impact["workers"] == len(world.members(scope)), "the preview counts other workers"
    assert impact["online"] == len(receiving), "the preview's count contradicts its caveats"
    offline = {name for caveat in impact["caveats"] if caveat["kind"] == "offline" for name in caveat["workers"]}
    assert offline >= {application.name for application in world.lost(scope)}, "the preview omits a lost worker"


class Prediction:
    """What one preview says about one running application."""

    def __init__(self, world, preview, application, before, after):
        self._world = world
        self._scope = preview["scope"]
        self._application = application
        self._lines = parse_lines(preview)
        self._caveats = [caveat for caveat in preview["impact"]["caveats"] if application.name in caveat["workers"]]
        self._old, self._new = before.objects[application], after.objects[application]
        self._rejected_keys = before.rejected_keys[application] + after.rejected_keys[application]
        self._local_keys = before.local_keys[application] + after.local_keys[application]

    @property
    def names_restart(self):
        return self._is_excepted(RESTART_ONLY, ["restart"])

    def mentions(self, key):
        keys_in_diff = [line.key for line in self._lines]
        if granted.preview_omits_other_fields(key, self._old, self._new, keys_in_diff):
            return True
        return any(overlap(other, key) for other in keys_in_diff) or self._is_excepted(key, OTHER_OLD_VALUE)

    def check_lines(self):
        own_names = {canonical(line.key) for line in self._lines if line.key in self._application.release.keys}
        for line in self._lines:
            if line.key not in self._application.release.keys and canonical(line.key) in own_names:
                continue  # The diff has a line for each name of a renamed setting, and the other one is this worker's.
            if not self._is_excepted(line.key, OTHER_OLD_VALUE):
                self._compare("old", line.key, line.old, self._old)
            if not self._is_excepted(line.key, OTHER_NEW_VALUE):
                self._compare("new", line.key, line.new, self._new)

    def check_caveats(self):
        for caveat in self._caveats:
            kind, key = caveat["kind"], caveat.get("key", "")
            if granted.preview_ignores_validators(key, self._rejected_keys):
                continue
            if kind == "restart" and caveat.get("is_uncertain"):
                assert self._old[RESTART_ONLY] != self._application.started_with, "no restart was pending"
                continue
            assert self._is_real(kind, key), f"the caveat {kind!r} on {key} is not true of {self._application}"
            if "value" in caveat:
                moment, tree = ("old", self._old) if kind == "other_old" else ("new", self._new)
                self._compare(f"{kind!r} caveat's {moment}", key, caveat["value"], tree)

    def check_rejections(self):
        """The workers have reported what they reject now, so no old value is excused."""
        for line in self._lines:
            is_named = any(
                it["kind"] in OTHER_OLD_VALUE and overlap(it.get("key", line.key), line.key) for it in self._caveats
            )
            if line.key in VALIDATED and line.key in self._application.release.keys and not is_named:
                self._compare("old", line.key, line.old, self._old)

    def _is_real(self, kind, key):
        application = self._application
        if kind in LOCAL:
            return any(overlap(key, local) for local in self._local_keys)
        match kind:
            case "unknown":
                stored = self._world.stored(self._scope, key)
                if key == NEW_NAME and key not in application.release.keys and stored and stored[-1].is_unset:
                    return True  # The removed value was pushed under a name that the old release never read.
                values = [it.value for it in stored]
                return not application.defines(key) or misses_new_name(self._world, application, key, values)
            case "restart":
                return key == RESTART_ONLY and application.needs_restart
            case "stronger":
                stronger = application.scopes[application.scopes.index(self._scope) + 1 :]
                return any(self._world.stored(scope, key) for scope in stronger)
            case "other_old":
                return self._deviates(key, {line.key: line.old for line in self._lines}, self._old)
            case "other_new":
                return self._deviates(key, {line.key: line.new for line in self._lines}, self._new)
        return False

    def _deviates(self, key, stated, tree):
        """Return whether the diff lacks a key or has another value for it. Two secrets have the same mask."""
        held = {other: look_up(tree, other) for other in stated if overlap(other, key)}
        return key not in held or any(value != stated[other] for other, value in held.items())

    def _is_excepted(self, key, kinds):
        if granted.preview_ignores_validators(key, self._rejected_keys):
            return True
        return any(caveat["kind"] in kinds and overlap(caveat.get("key", key), key) for caveat in self._caveats)

    def _compare(self, what, key, stated, tree):
        held = look_up(tree, key)
        is_true = matches(stated, held) or (stated is ABSENT and held is None)
        assert is_true, f"the preview's {what} value of {key} is {stated}, but {self._application} has {held}"
