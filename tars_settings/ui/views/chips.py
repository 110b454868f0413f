"""The chips beside a setting: the groups and workers that override its value, reject it or have yet to apply it."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Literal, get_args

from msgspec import UNSET, Struct
from msgspec.structs import replace

from tars_settings.fleet.display import WorkerEffect, WorkerNames, describe_effects
from tars_settings.fleet.fleet import Fleet
from tars_settings.fleet.queries import MAX_ASKED
from tars_settings.fleet.snapshot import (
    FleetSnapshot,
    Note,
    format_line,
    list_overrides,
    mask_secrets,
    scope_usage,
    select_settings,
)
from tars_settings.protocol.merge import Assignment, look_up
from tars_settings.protocol.names import keys_above, overlap, service_of
from tars_settings.ui.answers import MAX_NAMES, SettingAnswer

MAX_SCOPES = 50
"""The maximum number of overriding scopes that one chip lists. The rest are counted."""
MAX_TEXT_LENGTH = 80

Noun = Literal["worker", "group", "service", "scope"]
Kind = Literal["rejected", "problem", "local", "restart", "override", "default", "undefined"]
"""The kinds of chip, in display order."""


class Chip(Struct, frozen=True):
    """One fact about a setting, and the scopes or workers that it applies to."""

    kind: Kind
    key: str
    """The key of the setting."""
    detail: str = ""
    """The reason for a rejection, the source of a local value, or `temporary`."""
    entry: str = ""
    """The dict entry that is overridden. Empty for the whole setting."""
    has_value: bool = False
    text: str | None = None
    """The masked value on one line, truncated. None for a null value. For a rejection, the value that is kept."""
    noun: Noun = "worker"
    count: int = 0
    names: tuple[str, ...] = ()
    """The scopes or workers, truncated if there are many."""
    holders: int = 0
    """For an override, the number of workers that are known to use it."""
    subject: str = ""
    """For a fact that workers report, who they are, such as `lyon`. It is worded as in a preview."""
    predicate: str = ""
    """What they do, such as `set it in their environment`. Empty if the page words it."""
    aside: str = ""
    """What `subject` leaves out, such as `23 workers`."""
    is_plural: bool = False
    is_merged: bool = False
    """Whether the local value is a dict, so that `text` can include pushed and default entries."""


_Facts = Mapping[Chip, set[str]]
"""The names that each chip applies to. The chips have no `count` or `names` yet."""


def list_chips(
    fleet: Fleet,
    snapshot: FleetSnapshot,
    scope: str,
    settings: Sequence[SettingAnswer],
    notes: Iterable[Note],
) -> list[Chip]:
    """Return the chips of a scope's settings, problems first, given its workers' notes.

    Blocks while it queries a few workers for the values that only they know.
    """
    keys = [setting.info.key for setting in settings]
    reported = _reported_facts(notes, keys) | _local_facts(snapshot, scope, settings)
    facts = _with_worker_values(fleet, snapshot, reported) | _override_facts(snapshot, scope, keys)
    facts |= _class_facts(snapshot, scope, settings)
    roster = WorkerNames(snapshot.workers(scope) if facts else ())
    holders = _find_holders(snapshot, scope, settings)
    chips = []
    for fact, names in facts.items():
        if fact.kind == "override":
            key = f"{fact.key}.{fact.entry}" if fact.entry else fact.key
            workers = set[str]().union(*(holders.get((name, key), ()) for name in names))
            chip, limit = replace(fact, holders=len(workers)), MAX_SCOPES
        else:
            chip, limit = _with_wording(fact, names, roster), MAX_NAMES
        chips.append(replace(chip, count=len(names), names=tuple(sorted(names)[:limit])))
    return sorted(chips, key=lambda chip: (get_args(Kind).index(chip.kind), -chip.count, chip.names))


def _with_wording(chip: Chip, names: set[str], roster: WorkerNames) -> Chip:
    """Return a chip about workers with the words that a preview or result has for them."""
    subject, predicate = roster.describe(names), ""
    if chip.kind in ("local", "restart"):
        what = "entries" if chip.is_merged else chip.key
        effect = WorkerEffect("hidden" if chip.kind == "local" else "restart", tuple(names), what, source=chip.detail)
        predicate = describe_effects([effect], roster, changed=[chip.key])[0].predicate
    return replace(chip, subject=subject.text, predicate=predicate, aside=subject.detail, is_plural=subject.is_plural)


def _find_holders(
    snapshot: FleetSnapshot, scope: str, settings: Sequence[SettingAnswer]
) -> dict[tuple[str, str], set[str]]:
    """Return the workers that use each override, by its scope and the key of the setting or entry."""
    keys = [it.info.key for it in settings if any(other.reason == "override" for other in it.outliers)]
    usage, holders = scope_usage(snapshot, scope), defaultdict[tuple[str, str], set[str]](set)
    for shown in select_settings(snapshot, scope, keys) if keys else ():
        for share in usage.find_shares(shown.info.key):
            cause = usage.compare(share.holding, shown)
            if cause is None or cause.reason != "override" or not share.holding.view.is_synced:
                continue
            for origin in share.holding.origins:
                key = max(origin.key, shown.info.key, key=len)  # The origin may be an entry, or the enclosing model.
                holders[origin.scope, key].update(worker.name for worker in usage.workers_of(share))
    return holders


def _reported_facts(notes: Iterable[Note], keys: Sequence[str]) -> dict[Chip, set[str]]:
    """Return the problems and pending restarts that workers report."""
    reports = defaultdict[tuple[Kind, str, str], set[str]](set)
    for note in notes:
        if note.kind == "refused":
            reports["rejected", note.key, note.message].add(note.worker)
        elif note.kind == "restart":
            reports["restart", note.key, ""].add(note.worker)
        elif note.is_problem:
            reports["problem", note.key, str(note)].add(note.worker)
    facts = defaultdict[Chip, set[str]](set)
    for (kind, reported_key, detail), names in reports.items():
        for key in (key for key in keys if overlap(key, reported_key)):
            facts[Chip(kind, key, detail)] |= names
    return facts


def _local_facts(snapshot: FleetSnapshot, scope: str, settings: Sequence[SettingAnswer]) -> dict[Chip, set[str]]:
    """Return the workers that set a value themselves. On a worker's own page, the field already shows that value."""
    usage, facts = scope_usage(snapshot, scope), defaultdict[Chip, set[str]](set)
    for setting in settings:
        if not setting.set_locally or setting.source:
            continue
        key, is_merged = setting.info.key, isinstance(setting.value, dict)
        for share in usage.find_shares(key):
            if (source := share.holding.local_source) is not None:
                chip = Chip("local", key, source, is_merged=is_merged)
                facts[chip].update(it.name for it in usage.workers_of(share))
    return facts


def _class_facts(snapshot: FleetSnapshot, scope: str, settings: Sequence[SettingAnswer]) -> dict[Chip, set[str]]:
    """Return the workers whose version of the class has another default for a setting, or lacks the setting."""
    keys = [it.info.key for it in settings if any(other.reason in ("default", "undefined") for other in it.outliers)]
    usage, facts = scope_usage(snapshot, scope), defaultdict[Chip, set[str]](set)
    for shown in select_settings(snapshot, scope, keys) if keys else ():
        key = shown.info.key
        for share in usage.find_shares(key):
            holding, view = share.holding, share.holding.view
            cause = usage.compare(holding, shown)
            if cause is None or cause.reason not in ("default", "undefined"):
                continue
            if cause.reason == "undefined":
                chip = Chip("undefined", key, ", ".join(cause.sources))
            elif holding.is_default_unknown:
                chip = Chip("default", key)
            else:
                masked = mask_secrets(snapshot, view.service, key, holding.setting.value)
                chip = Chip("default", key, has_value=True, text=_format_text(snapshot, view.service, key, masked))
            facts[chip].update(worker.name for worker in usage.workers_of(share))
    return facts


def _with_worker_values(fleet: Fleet, snapshot: FleetSnapshot, facts: _Facts) -> dict[Chip, set[str]]:
    """Add local values, and the values that workers keep in place of rejected ones.

    Only chips whose workers all fit into one query get values, so that no count is taken from a sample.
    """
    asked, keys, wanted = set[str](), set[str](), set[Chip]()
    for chip, names in sorted(facts.items(), key=lambda fact: (fact[0].kind != "rejected", len(fact[1]))):
        if chip.kind in ("rejected", "local") and len(asked | names) <= MAX_ASKED:
            asked |= names
            keys.add(chip.key)
            wanted.add(chip)
    if not asked or not fleet.config.writer_key or fleet.disconnected_at:
        return dict(facts)
    answers = fleet.ask([worker for worker in snapshot.workers() if worker.name in asked], keys)
    values = {(name, used.key): used.value for name, answer in answers.items() for used in answer.settings}
    result = defaultdict[Chip, set[str]](set, {chip: set(names) for chip, names in facts.items()})
    for chip in wanted:
        for name in (name for name in facts[chip] if (name, chip.key) in values):
            text = _format_text(snapshot, name, chip.key, values[name, chip.key])
            result[chip].remove(name)
            result[replace(chip, has_value=True, text=text)].add(name)
    return {chip: names for chip, names in result.items() if names}


def _override_facts(snapshot: FleetSnapshot, scope: str, keys: Sequence[str]) -> dict[Chip, set[str]]:
    """Return the values that the scope's workers get from other scopes."""
    values = {}  # By scope and key, because a later assignment can replace one field of a nested model.
    for assignment in (
        it.assignment for it in list_overrides(snapshot, scope) if it.is_in_effect or not it.is_rejected
    ):
        for setting, key, value in _split_by_setting(assignment, keys):
            values[assignment.scope, key] = assignment, setting, value
    workers = snapshot.workers(scope) if values else []
    nouns: dict[str, Noun] = {worker.scopes[-1]: "worker" for worker in workers}
    nouns.update((group, "group") for worker in workers for group in worker.group_scopes)
    facts = defaultdict[Chip, set[str]](set)
    for (name, key), (assignment, setting, value) in values.items():
        masked = mask_secrets(snapshot, service_of(name), key, value, is_secret=assignment.is_secret)
        chip = Chip(
            "override",
            setting,
            detail="temporary" if assignment.for_s else "",
            entry=key[len(setting) + 1 :],
            has_value=True,
            text=_format_text(snapshot, name, key, masked),
            noun=nouns.get(name, "scope" if "@" in name else "service"),
        )
        facts[chip].add(name)
    return facts


def _split_by_setting(assignment: Assignment, keys: Sequence[str]) -> Iterator[tuple[str, str, Any]]:
    """Yield the setting, key and value of each part of an assignment, which may set a dict entry or a nested model."""
    above, prefix = keys_above(assignment.key), f"{assignment.key}."
    for key in keys:
        if key in above:
            yield key, assignment.key, assignment.value
        elif key.startswith(prefix):
            is_model = isinstance(assignment.value, dict)
            value = look_up(assignment.value, key.removeprefix(prefix)) if is_model else assignment.value
            if value is not UNSET:
                yield key, key, value


def _format_text(snapshot: FleetSnapshot, scope: str, key: str, value: Any) -> str | None:
    """Return `Chip.text` for a masked value. The page has its own labels for null and for an empty string."""
    if value is None:
        return None
    if value == "":
        return ""
    return format_line(snapshot, scope, key, value, max_length=MAX_TEXT_LENGTH)
