"""When a rollout must stop and when it must go on, judged by what really happened to the applications.

Nothing here reads a status, a result or the history. In the few cases between the two, either answer is right.
"""

from collections import Counter, defaultdict
from dataclasses import dataclass, field

from tests.model.rollouts.applications import CHILD_FAILURES, DEPARTURES, UNCLEAN_DEPARTURES, WORK, Application, Fault


@dataclass
class Verdict:
    objections: list[str]
    work: dict[str, Counter] = field(default_factory=dict)
    """By group, the outcomes of the work that its running processes have done with the value."""
    earlier_responses: dict[str, dict[Application, int]] = field(default_factory=dict)
    """By group, the applications that held the value, and how many queries each had responded to until then."""


class Evidence:
    """What the test knows about the canaries of one rollout. Objections are text only for failure messages."""

    def __init__(self, applications, key, value, requires_work):
        self._applications = applications
        self._key, self._value = key, value
        self._requires_work = requires_work
        self._groups = []
        """The groups that the rollout has reached."""
        self._incidents = []
        """What must abort the rollout, even if the canary recovers."""
        self._departed = set()
        self._clean_exits = Counter()
        self._pool_sizes = {}
        """How many children each application had when its stage began."""
        self._recycling = set()
        """The applications of which a child has exited cleanly."""
        self._work = defaultdict(Counter)
        """By process, the outcomes of its work with the value."""
        self._has_work_failed = False
        self._counting = self._find_counting()
        """The applications that counted their work just before the latest stage."""
        self._verdicts = {}
        """By group, the state of all stages so far when its bake time ended."""

    def begin_bake(self, group):
        self._groups.append(group)
        self._pool_sizes |= {application: len(application.children) for application in self._running(group)}

    def record_interference(self, description):
        self._incidents.append(description)

    def record_fault(self, application, fault):
        if not application.is_in_any(self._groups):
            return  # It does not have the value yet, so the value is not the cause.
        if fault in WORK and application.takes_queries and application.read(self._key) == self._value:
            for process in application.processes:
                self._work[process][fault] += 1
        if fault in DEPARTURES:
            self._departed.add(application)
        if fault in (*UNCLEAN_DEPARTURES, Fault.REPORT_PROBLEM, *CHILD_FAILURES):
            self._incidents.append(f"{application}: {fault.name}")
        if fault is Fault.CHILD_EXITS:
            self._recycling.add(application)
        if fault in (Fault.EXIT, Fault.OVERLAPPING_RESTART):
            self._clean_exits[application] += 1
            if self._clean_exits[application] > 1:
                self._incidents.append(f"{application} exited more than once")

    def end_bake(self):
        """Judge the stages so far. Nothing happens to the canaries between this call and the operator's decision."""
        verdict = Verdict(self._find_lasting_objections())
        for group in self._groups:
            holders = [it for it in self._running(group) if it.read(self._key) == self._value]
            verdict.earlier_responses[group] = {holder: holder.link.responses for holder in holders}
            verdict.work[group] = work = self._add_up_work(group, holders)
            failed, total = work[Fault.WORK_FAILS], work.total()
            if failed and (failed == total or 10 * (failed - 2) >= total):
                verdict.objections.append(f"{failed} of {total} requests have failed in {group}")
                self._has_work_failed = True
            if group == self._groups[-1] and not work[Fault.WORK_SUCCEEDS] and self._needs_work(group, holders):
                verdict.objections.append(f"no request has succeeded in {group}")
                self._has_work_failed = True
            for application in self._running(group):
                if application.follows_pushes and application not in holders:
                    verdict.objections.append(f"{application} has not received the value")
                if application.takes_queries and not application.is_responsive:
                    verdict.objections.append(f"{application} cannot respond")
                if len(application.children) < self._pool_sizes.get(application, 0):
                    verdict.objections.append(f"{application} has not replaced a child")
        self._verdicts[self._groups[-1]] = verdict
        self._counting = self._find_counting()

    def _find_counting(self):
        return [it for it in self._applications if it.counts_work and it.is_responsive]

    def _needs_work(self, group, holders):
        if self._requires_work is not None:
            return self._requires_work
        has_counted = any(group in application.groups for application in self._counting)
        return has_counted or any(holder.counts_work for holder in self._select_judged(group, holders))

    def _select_judged(self, group, holders):
        return [holder for holder in holders if holder.groups[0] == group] or holders

    def _add_up_work(self, group, holders):
        work = Counter()
        for application in self._select_judged(group, holders):
            work[Fault.WORK_SUCCEEDS] += sum(getattr(it, self._key) == self._value for it in application.reactions)
            for process in application.processes:
                work += self._work[process]
        return work

    def require_reported(self, stages):
        """Check what a completed rollout says that its stages have tested."""
        reported = {}
        for stage in stages:
            tally = stage.subjects.get("requests")
            outcomes = {Fault.WORK_SUCCEEDS: tally.succeeded, Fault.WORK_FAILS: tally.failed} if tally else {}
            reported[stage.scope.removeprefix("app@")] = Counter(outcomes)
        assert reported == self._verdicts[self._groups[-1]].work

    def require_passed(self, group):
        """Check the invariant. Call it as soon as the value has reached the stage after *group*."""
        assert group in self._verdicts, f"the value went beyond {group} before the end of its bake time"
        verdict = self._verdicts[group]
        assert not verdict.objections, f"the value went beyond {group}, although {verdict.objections}"
        for stage, holders in verdict.earlier_responses.items():
            has_witness = False
            for holder, earlier_responses in holders.items():
                if not holder.takes_queries or holder.link.responses > earlier_responses:
                    has_witness = True
            assert has_witness, f"the value went beyond {group}, although no holder in {stage} responded at the end"

    def justifies_abort(self, planned_groups):
        """Return whether a rollout may stop now. Otherwise its canaries are healthy, and it must go on."""
        if self._find_lasting_objections() or self._has_work_failed:
            return True
        if any(not application.follows_pushes for application in self._clean_exits):
            return True  # A clean exit is allowed only after applying the value.
        if any(application.lacks_children for application in self._recycling):
            return True
        for group in self._groups:
            if any(it.may_report_crash_loop or not it.is_responsive for it in self._running(group)):
                return True
        return not all(map(self.can_test, planned_groups[: len(self._groups) + 1]))

    def can_test(self, group):
        """Return whether a group has a worker that would use the value."""
        return any(application.follows_pushes for application in self._running(group))

    def _find_lasting_objections(self):
        """Return the objections that count for every group that the rollout has reached."""
        offline = [application for application in self._departed if not application.is_running]
        return [*self._incidents, *(f"{application} has left" for application in offline)]

    def _running(self, group):
        return [it for it in self._applications if group in it.groups and it.is_running]
