"""Deciding what a release would do on one worker.

Whatever cannot be reproduced here is reported, and is judged by one rule: if the release does not change it, the
running worker is the proof that it works. If the release changes it, the check fails.
"""

from collections.abc import Iterator, Sequence
from typing import Literal, NamedTuple

from msgspec import UNSET
from pydantic_settings import SettingsError

from tars_settings.cli.compat_check.changes import ReleaseChanges
from tars_settings.cli.compat_check.dry_run import UNKNOWN_SOURCE, DryRun, Release, dry_run, keys_set_by
from tars_settings.cli.compat_check.evidence import Evidence
from tars_settings.fleet.snapshot import Note
from tars_settings.protocol.merge import effective
from tars_settings.protocol.names import KeySet, overlap, top_level_field
from tars_settings.protocol.query import LocalInput
from tars_settings.settings.fields import fields_of, path_to, variables

Kind = Literal["problem", "unverified", "lost", "old problem", "assumed", "not set"]


class Finding(NamedTuple):
    """One statement about a worker. `unverified` and `assumed` both mean not checked, but only the first fails."""

    kind: Kind
    key: str
    text: str = ""


def judge(releases: Sequence[Release], evidence: Evidence) -> list[Finding]:
    """Return the findings for one worker, given all classes of its service."""
    startups = [Startup(release, evidence) for release in releases]
    findings = [finding for startup in startups for finding in startup.findings()]
    known = startups[0].changes.before
    if all(startup.run for startup in startups):
        unused = set.intersection(*(startup.unused_pushes() for startup in startups))
        # A value in `_all` may be meant for another service.
        for key in sorted(unused):
            if known(key) or key in evidence.aliases:
                findings.append(Finding("lost", key, str(Note("", "unknown", key))))
    for it, *keys in zip(evidence.inputs, *([key for key, _ in s.keyed] for s in startups), strict=False):
        if it.key and not any(keys) and not any(startup.has_replacement(it.key) for startup in startups):
            text = f"no longer reads {it.variable}, which sets {it.key}" if it.variable else f"has no setting {it.key}"
            findings.append(Finding("lost", it.key, text))
    if evidence.obstacle:
        findings.append(Finding("assumed", "", f"its environment: {evidence.obstacle}"))
    return list(dict.fromkeys(findings))


class Startup:
    """The startup of one class on one worker."""

    def __init__(self, release: Release, evidence: Evidence) -> None:
        self._model, self._evidence = release.model, evidence
        self.changes = ReleaseChanges(release.model, evidence.schemas)
        self._pushed = KeySet(a.key for a in effective(evidence.assignments) if not a.is_unset)
        inputs = list(evidence.inputs)
        if not evidence.has_all_keys:  # The worker has started, so it has a value for each of its required settings.
            required = (key for key, _ in self.changes.schema.settings() if self.changes.was_required(key))
            own = (key for key in required if "." not in key and not self._pushed.overlaps(key))
            inputs += [LocalInput(UNKNOWN_SOURCE, key) for key in own if all(it.key != key for it in inputs)]
        self.keyed = keys_set_by(release.model, inputs)
        self._withheld = {key: it for key, it in self.keyed if key and it.value is UNSET}
        self._moved = KeySet(other for key, it in self.keyed if key != it.key for other in (key, it.key) if other)
        """The settings that gain or lose a local value."""
        self.run: DryRun | None = None
        self._error: Exception | None = None
        try:
            self.run = dry_run(release, inputs, evidence.assignments, self._may_skip)
        except Exception as error:  # The class's sources can raise anything.
            self._error = error

    def findings(self) -> Iterator[Finding]:
        """Yield everything but the lost values, which depend on the service's other classes."""
        if isinstance(self._error, SettingsError):
            yield Finding("problem", "", f"would not start: {self._error}")
        elif not self.run:
            yield Finding("unverified", "", f"all settings: a source raised {type(self._error).__name__} on this host")
        else:
            yield from self._failures(self.run)
            yield from self._unchecked_values()
            yield from self._unchecked_on_this_host(self.run)
            yield from self._unchecked_validators(self.run)
            yield from self._unchecked_sources()
            yield from self._unchecked_pins()

    def unused_pushes(self) -> set[str]:
        """Return the pushed keys that the class does not define, or never accepts from the fleet."""
        assert self.run
        hidden = (key for key in self.run.snapshot.hidden if any(f.is_local for f in path_to(self._model, key)))
        return {*self.run.snapshot.unknown, *hidden}

    def has_replacement(self, key: str) -> bool:
        """Return whether the release reads a local value for a setting."""
        return any(other and overlap(other, key) for other, _ in self.keyed)

    def _may_skip(self, key: str) -> bool:
        """Return whether an error must be caused by this host, because the worker accepts the same value."""
        is_refused = any(not refusal.key or overlap(refusal.key, key) for refusal in self._evidence.refused)
        is_same_input = not self._moved.overlaps(key)
        return self.changes.needs_files(key) or (not is_refused and is_same_input and self.changes.is_unchanged(key))

    def _may_be_local(self, key: str) -> bool:
        """Return whether the worker could have a local value that it has not reported."""
        evidence = self._evidence
        return not evidence.has_all_keys and key not in evidence.from_fleet and bool(self.changes.before(key))

    def _unknown_inputs(self, run: DryRun, validator: str) -> list[str]:
        """Return the settings that a model validator reads and whose real values are unknown."""
        unknown = {*map(top_level_field, self._withheld), *run.skipped}
        return sorted(key for key in self.changes.code[validator].reads if key in unknown or self._may_be_local(key))

    def _failures(self, run: DryRun) -> Iterator[Finding]:
        now = {(refusal.scope, refusal.epoch, refusal.key) for refusal in self._evidence.refused}
        for refusal in run.snapshot.refused:
            is_old = (refusal.scope, refusal.epoch, refusal.key) in now
            text = str(Note("", "still refused" if is_old else "refused", refusal.key, refusal.message))
            if is_old or refusal.key:
                yield Finding("old problem" if is_old else "problem", refusal.key, text)
            elif run.attempt.is_valid_so_far:  # Otherwise the push is not the cause.
                yield self._model_failure(run, text, refusal.message)
        for problem in run.attempt.problems:
            if problem.is_missing:
                yield self._missing(problem.key)
            elif problem.id:
                key = problem.key or ".".join(map(str, problem.id[1]))
                yield Finding("problem", key, f"would not start: {key}: {problem.message}")
            else:
                yield self._model_failure(run, f"would not start: {problem.message}", problem.message)

    def _missing(self, key: str) -> Finding:
        if self._may_be_local(key):
            kind: Kind = "assumed" if self.changes.was_required(key) else "unverified"
            return Finding(kind, key, f"whether {key}, which has no default, is set: {self._evidence.obstacle}")
        if not self.changes.before(key):
            return Finding("problem", key, str(Note("", "new", key)))
        hint = "".join(f": set {name}, or push a value" for name in variables(self._model, key)[:1])
        return Finding("problem", key, f"needs a value for {key}, which has no default{hint}")

    def _model_failure(self, run: DryRun, text: str, message: str) -> Finding:
        """Judge the failure of a model validator. Placeholders or this host can be the cause."""
        validators = self.changes.model_validators
        reads = {key for name in validators for key in self.changes.code[name].reads}
        has_same_inputs = not any(map(self._moved.overlaps, reads))
        is_unchanged = self.changes.has_digests and not any(map(self.changes.is_validator_changed, validators))
        if validators and is_unchanged and has_same_inputs:
            return Finding("assumed", "", f"an unchanged model validator, which fails on this host: {message}")
        if unknown := sorted({key for name in validators for key in self._unknown_inputs(run, name)}):
            text = f"a model validator, which fails without {', '.join(unknown)}: {message}"
            return Finding("unverified", "", text + self._name_other_defaults(validators))
        return Finding("problem", "", text)

    def _unchecked_values(self) -> Iterator[Finding]:
        changes, obstacle = self.changes, self._evidence.obstacle
        for key, it in self._withheld.items():
            reason = obstacle or ("it stays on the worker" if it.key else f"the worker does not read {it.variable} yet")
            if (it.variable and changes.accepts_any_string(key)) or (it.key == key and changes.accepts_old_values(key)):
                yield Finding("assumed", key, f"the value of {key}: {reason}")
            else:
                text = f"the value of {key}, whose definition is new or changed: {reason}"
                yield Finding("unverified", key, text + self._name_other_defaults([f"field:{top_level_field(key)}"]))
            if (info := path_to(self._model, key)[-1].info) and info.is_required():
                yield Finding("not set", key)
        for key in filter(self._may_be_local, fields_of(self._model)):
            if key not in self._withheld and not (
                changes.accepts_old_values(key) and changes.reads_same_variables(key)
            ):
                yield Finding("unverified", key, f"any local value of {key}, whose definition changed: {obstacle}")

    def _unchecked_on_this_host(self, run: DryRun) -> Iterator[Finding]:
        changes = self.changes
        for key, _ in changes.schema.settings():
            if changes.needs_files(key) and key not in self._withheld and self._has_path(run, key):
                kind: Kind = "assumed" if changes.is_unchanged(key) else "unverified"
                defaults = self._name_other_defaults([f"field:{top_level_field(key)}"], key)
                yield Finding(kind, key, f"whether the path in {key} exists on the worker{defaults}")
        for name, message in run.skipped.items():
            inner = [key for key, _ in changes.schema.settings() if overlap(key, name)]
            if not any(changes.needs_files(key) or key in self._withheld for key in inner):
                yield Finding("assumed", name, f"{name}, which is unchanged but fails on this host: {message}")
            # The whole top-level field was exempted, including any changed settings next to the one that failed.
            for key in inner if len(inner) > 1 else ():
                if not changes.accepts_old_values(key):
                    yield Finding("unverified", key, f"{key}, whose definition changed: {name} is invalid on this host")

    def _has_path(self, run: DryRun, key: str) -> bool:
        return run.attempt.error is not None or getattr(run.snapshot.settings, key, True) is not None

    def _unchecked_validators(self, run: DryRun) -> Iterator[Finding]:
        for name in self.changes.model_validators:
            if unknown := self._unknown_inputs(run, name):
                need = f"reads {', '.join(unknown)}"
            elif any(self._may_be_local(key) for key in run.attempt.missing):
                need = "needs all required values"
            else:
                continue
            kind: Kind = "unverified" if self.changes.is_validator_changed(name) else "assumed"
            text = f"the validator {name.partition(':')[2]}, which {need}"
            yield Finding(kind, "", text + self._name_other_defaults([name]))

    def _name_other_defaults(self, validators: Sequence[str], own_key: str = "") -> str:
        """Return a remark on the defaults that make code count as changed, such as a path next to the source file."""
        keys = {key for name in validators for key in self.changes.find_other_defaults(name, own_key)}
        return f" (the default of {', '.join(sorted(keys))} differs from the worker's)" if keys else ""

    def _unchecked_pins(self) -> Iterator[Finding]:
        """Yield the newly required settings that rely on a push, which a frozen worker may never have received."""
        for key in self.changes.schema.required if self._evidence.is_frozen else ():
            if self._pushed.overlaps(key) and not self.changes.was_required(key):
                yield Finding("unverified", key, f"whether {key}, which has no default, is set: the worker is frozen")

    def _unchecked_sources(self) -> Iterator[Finding]:
        if self.changes.are_files_changed:
            yield Finding("unverified", "", "the files in env_file or secrets_dir, because the release changes them")
        if not (obstacle := self._evidence.obstacle):
            return
        for key, _ in self.keyed:
            if key and not self.changes.reads_same_variables(key):
                name = "".join(variables(self._model, key)[:1])
                yield Finding("unverified", key, f"whether {name} still sets {key}: {obstacle}")
        for key in (it.key for _, it in self.keyed if self.changes.forbids(it.key)):
            yield Finding("unverified", key, f"the local value of {key}, which the release forbids: {obstacle}")
        config = self._model.model_config
        if config.get("env_file") and config.get("extra") == "forbid":
            if self.changes.allowed_extra:
                text = f"whether a dotenv file has other entries, which the release forbids: {obstacle}"
                yield Finding("unverified", "", text)
            removed = [it.key for key, it in self.keyed if not key]
            for key in (*removed, *filter(self._may_be_local, self.changes.removed())):
                text = f"whether a dotenv file still sets {key}, which the release forbids: {obstacle}"
                yield Finding("unverified", key, text)
