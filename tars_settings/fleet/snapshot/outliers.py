"""Which workers of a scope do not hold the values that are shown for it. Counts the answers of their views."""

from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from heapq import nsmallest
from typing import NamedTuple, get_args

from msgspec.structs import replace

from tars_settings.fleet.snapshot.desired_state import is_same
from tars_settings.fleet.snapshot.equivalent_workers import WorkersByView
from tars_settings.fleet.snapshot.holdings import Holding, WorkerView
from tars_settings.fleet.snapshot.pushes_by_class import ClassSet
from tars_settings.fleet.snapshot.schemas import ScopeSchema
from tars_settings.fleet.snapshot.settings import MAX_OUTLIER_NAMES, OutlierReason, Outliers, Setting
from tars_settings.fleet.snapshot.workers import Worker
from tars_settings.protocol.merge import Assignment, PushStamp, effective, merge, without_removed
from tars_settings.protocol.names import ALL


class OutlierCause(NamedTuple):
    """Why one worker is among the `Outliers`."""

    reason: OutlierReason
    sources: tuple[str, ...] = ()


class Share(NamedTuple):
    """Online workers that hold the same for one setting."""

    holding: Holding
    views: Sequence[WorkerView]


class ScopeUsage:
    """Compares the settings of a scope with what its workers hold.

    *inherited* are the scope and those that it inherits from, and *classes* are those that its settings come from.
    """

    def __init__(self, views: WorkersByView, inherited: Sequence[str], classes: ScopeSchema) -> None:
        self._views = views
        self._inherited = inherited
        self._classes = classes
        # Group the workers that report the same state, so that one can be examined in place of the others. Examining
        # each worker for every key would be too slow in a large fleet.
        alike = defaultdict[Hashable, list[WorkerView]](list)
        self._overridden = defaultdict[str, dict[WorkerView, None]](dict)
        for view in views:
            if view.is_online:
                alike[view.report_id].append(view)
                # Overrides can differ among similar workers, so record them for each one.
                for key in view.find_overridden_settings(inherited):
                    self._overridden[key][view] = None
        self._alike = list(alike.values())
        self._reporting = defaultdict[str, list[list[WorkerView]]](list)
        """By key, the similar views whose status concerns that setting."""
        self._with_other_classes: list[list[WorkerView]] = []
        self._by_class_set = defaultdict[tuple[ClassSet, bool], list[WorkerView]](list)
        for similar in self._alike:
            first = similar[0]
            self._by_class_set[first.class_set, first.local is None] += similar
            if self._has_shown_classes(first):
                for key in first.find_reported_settings():
                    self._reporting[key].append(similar)
            else:
                self._with_other_classes.append(similar)
        self._sizes = {kind: self._count(members) for kind, members in self._by_class_set.items()}
        self._unconfirmed: dict[tuple[str, ...], list[Outliers]] = {}

    def find_shares(self, key: str) -> list[Share]:
        """Return what online workers hold for a setting. Omits those that plainly hold the scope's value."""
        overridden = self._overridden.get(key, {})
        shares = [Share(view.holding(key), [view]) for view in overridden]
        if key in self._classes.settings:
            candidates = [*self._reporting.get(key, ()), *self._with_other_classes]
        else:
            candidates = self._alike
        for similar in candidates:
            rest = [view for view in similar if view not in overridden] if overridden else similar
            if rest:
                shares.append(Share(rest[0].holding(key), rest))
        return shares

    def workers_of(self, share: Share) -> Iterator[Worker]:
        """Yield the workers of a share."""
        for view in share.views:
            yield from self._views[view]

    def find_holders(self, key: str) -> dict[tuple[PushStamp, str], set[str]]:
        """Return the workers that are known to use each override of a setting, by its push and the key that it sets.

        That key is the setting's, or an entry's: a push of `limits.ann` overrides only a part of the setting `limits`.
        """
        holders = defaultdict[tuple[PushStamp, str], set[str]](set)
        for view in self._overridden.get(key, ()):
            holding = view.holding(key)
            if self._find_obstacle(holding, key):
                continue
            for origin in holding.origins:
                holders[origin.push, max(origin.key, key, key=len)].update(it.name for it in self._views[view])
        return holders

    def add_to(self, setting: Setting) -> Setting:
        """Return a setting with the fields that tell whether workers hold its value."""
        key = setting.info.key
        workers = 0
        unreported = 0
        for (class_set, is_unreported), size in self._sizes.items():
            if class_set.defines(key):
                workers += size
                unreported += size if is_unreported else 0
        local: list[WorkerView] = []
        rejecting: list[WorkerView] = []
        sources: set[str] = set()
        causes: dict[WorkerView, OutlierCause] = {}
        for holding, views in self.find_shares(key):
            if holding.local_source is not None:
                local += views
                sources.add(holding.local_source)
            if self._rejects_shown_value(holding):
                rejecting += views
            if not views[0].is_synced:
                # These workers may lack some pushes, or cannot read the fleet's messages. `_find_unconfirmed` below
                # lists them as `pending` outliers, so giving them a cause here would list them twice.
                continue
            cause = self.compare(holding, setting)
            if cause:
                causes.update(dict.fromkeys(views, cause))
        return replace(
            setting,
            required=self._classes.is_required(key),
            workers=workers,
            set_locally=self._count(local),
            local_sources=tuple(sorted(sources - {""})),
            refused=self._count(rejecting),
            unreported=unreported,
            outliers=(*self._summarize(causes), *self._find_unconfirmed(setting.services)),
        )

    def _rejects_shown_value(self, holding: Holding) -> bool:
        return any(change.scope in self._inherited for change in holding.rejected)

    def _find_unconfirmed(self, services: tuple[str, ...]) -> list[Outliers]:
        """Return the workers whose status confirms no value at all."""
        if services not in self._unconfirmed:
            causes = {}
            for view in self._views:
                if self._inherited[-1] == ALL and view.service not in services:
                    continue
                if view.may_be_running and not view.is_online:
                    causes[view] = OutlierCause("offline")
                elif view.is_online and not view.is_synced:
                    causes[view] = OutlierCause("pending")
            self._unconfirmed[services] = self._summarize(causes)
        return self._unconfirmed[services]

    def _has_shown_classes(self, view: WorkerView) -> bool:
        """Return whether a worker has reported everything, and runs the classes that the settings were built from."""
        class_set = view.class_set
        return view.local is not None and class_set.is_known and class_set.classes.has_same_classes(self._classes)

    def compare(self, holding: Holding, shown: Setting) -> OutlierCause | None:
        """Return why a worker does not hold the shown value, or may not."""
        key = shown.info.key
        view = holding.view
        if self._inherited[-1] == ALL and view.service not in shown.services:
            # A value in `_all` is meant only for the services that define it, so other workers are no outliers.
            return None
        if cause := self._find_obstacle(holding, key):
            return cause
        if scopes := self._other_scopes(holding.origins):
            return OutlierCause("override", scopes)
        if self._has_shown_value(holding, shown):
            return None

        # The value differs, although no scope overrides this key. If the defaults are equal, another scope may still be
        # the cause. A group's `audio.gain` turns `audio=None` into a model, which gives `audio.rate` its default. A
        # scope can also empty a dict.
        scopes = self._other_scopes(without_removed(effective(view.accepted(key))))
        own = view.class_set.classes.settings.get(key)
        usual = self._classes.settings.get(key)
        if scopes and own and usual and own.default == usual.default:
            return OutlierCause("override", scopes)
        return OutlierCause("default")

    def _find_obstacle(self, holding: Holding, key: str) -> OutlierCause | None:
        """Return the first obstacle that can keep a worker from holding the shown value."""
        for obstacle in holding.obstacles():
            if obstacle == "rejected" and not self._is_rejection_relevant(holding):
                continue
            if obstacle == "local" and holding.local_source:
                return OutlierCause("local", (holding.local_source,))
            if obstacle == "undefined":
                return OutlierCause("undefined", holding.view.class_set.own_names(key))
            return OutlierCause(obstacle)
        return None

    def _other_scopes(self, assignments: Iterable[Assignment]) -> tuple[str, ...]:
        return tuple(sorted({it.scope for it in assignments if it.scope not in self._inherited}))

    def _has_shown_value(self, holding: Holding, shown: Setting) -> bool:
        if shown.info.differs and not shown.assignment:
            # The classes disagree on the default, so none is shown, and the worker's value cannot contradict it.
            return True
        is_computed = not holding.origins and holding.is_default_unknown
        if is_computed and not self._classes.omits_default(holding.key, merge(holding.view.accepted(holding.key))):
            return False
        return is_same(holding.setting.value, shown.value)

    def _is_rejection_relevant(self, holding: Holding) -> bool:
        """Return whether a rejection can keep a worker from holding the shown value.

        A worker that rejects its only override falls back to the shown value, so that rejection does not count.
        """
        keeps_temporary = any(change.is_ended for change in holding.rejected)
        return self._rejects_shown_value(holding) or keeps_temporary or bool(self._other_scopes(holding.origins))

    def _summarize(self, causes: Mapping[WorkerView, OutlierCause]) -> list[Outliers]:
        by_reason = defaultdict[OutlierReason, list[WorkerView]](list)
        for view, cause in causes.items():
            by_reason[cause.reason].append(view)
        outliers = []
        for reason in sorted(by_reason, key=get_args(OutlierReason).index):
            views = by_reason[reason]
            names = []
            sources: set[str] = set()
            for view in views:
                for worker in self._views[view][:MAX_OUTLIER_NAMES]:
                    names.append(worker.name)
                sources.update(causes[view].sources)
            outliers.append(
                Outliers(
                    reason,
                    count=self._count(views),
                    workers=tuple(nsmallest(MAX_OUTLIER_NAMES, names)),
                    sources=tuple(nsmallest(MAX_OUTLIER_NAMES, sources)),
                )
            )
        return outliers

    def _count(self, views: Iterable[WorkerView]) -> int:
        return sum(len(self._views[view]) for view in views)


class Override(NamedTuple):
    """A value that a group or a worker has in place of the one that is shown for a scope."""

    assignment: Assignment
    """Under the name that the workers' classes use."""
    is_in_effect: bool = True
    """False if each of its known workers rejects it, or gets a value with higher precedence."""
    is_rejected: bool = False
    """Whether any worker rejects it."""


def find_overrides(views: WorkersByView, inherited: Sequence[str], keys: Collection[str]) -> list[Override]:
    """Return the values of the workers' scopes that take precedence over the *inherited* ones.

    This includes a group with lower precedence, wherever the inherited scopes leave its value in effect. With
    *keys*, only their fields are examined.
    """
    found: dict[object, Override] = {}
    for view in views:
        for scope in view.scopes:
            if scope in inherited:
                continue
            is_stronger = scope in view.scopes_over(inherited[-1])
            for override in _find_overrides_in(view, scope, keys, is_stronger=is_stronger):
                place = override.assignment.push, override.assignment.key
                earlier = found.get(place, override)
                found[place] = Override(
                    override.assignment,
                    is_in_effect=earlier.is_in_effect or override.is_in_effect,
                    is_rejected=earlier.is_rejected or override.is_rejected,
                )
    return list(found.values())


def _find_overrides_in(view: WorkerView, scope: str, keys: Collection[str], *, is_stronger: bool) -> Iterator[Override]:
    """Yield the values that one scope gives a worker, and for each field those that the worker rejects."""
    by_field = view.class_set.assignments_by_field(scope)
    fields: Iterable[str] = by_field
    if keys:
        fields = by_field.keys() & map(view.class_set.field_of, keys)
    for field in fields:
        accepted = [it for it in view.accepted(field) if it.scope == scope]
        for assignment in without_removed(effective(accepted)):
            is_in_effect = any(origin.push == assignment.push for origin in view.origins(assignment.key))
            if is_in_effect or is_stronger:
                yield Override(assignment, is_in_effect=is_in_effect)
        if len(accepted) >= len(by_field[field]):
            # The worker accepts every assignment to this field, so there are no rejected values to yield.
            continue
        for assignment in without_removed(effective(by_field[field])):
            if any(change.push == assignment.push for change in view.rejected_at(assignment.key)):
                yield Override(assignment, is_in_effect=False, is_rejected=True)
