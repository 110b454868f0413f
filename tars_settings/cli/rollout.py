"""`push --canary`: runs a canary rollout and reports its progress."""

import signal
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any

from tars_settings.cli.display import notes_table
from tars_settings.cli.output import Result, format_duration, progress, warn
from tars_settings.cli.pushing import NO_FINDINGS, Findings, preflight, push_and_wait, report
from tars_settings.errors import ObjectionError
from tars_settings.fleet.fleet import Fleet
from tars_settings.fleet.history.log import Changes
from tars_settings.fleet.push.result import describe_unvalidated
from tars_settings.fleet.rollout import Rollout
from tars_settings.fleet.snapshot.notes import Note


def run_rollout(
    fleet: Fleet,
    service: str,
    changes: Changes,
    groups: Sequence[str],
    after_s: int,
    findings: Findings,
    timeout_s: int,
    *,
    force: bool,
) -> Iterator[Result]:
    """Push to each group in turn, then to the whole service. Rolls back if a worker reports a problem.

    *after_s* is the bake time per group. Pre-flight validation runs before each stage after the first, unless *force*
    is set. The other arguments are those of `push_and_wait`.
    """
    stopped = f"Rollout aborted and rolled back; {service} is unchanged."
    problems: list[Note] = []
    with Rollout(fleet, service, changes, timeout_s) as rollout:
        rollout.check(*groups)
        try:
            if dropped := rollout.dropped_entries():
                warn(f"The canary stages keep {', '.join(dropped)}: only the final push removes dict entries.")
            for stage, group in enumerate(groups):
                found = preflight(fleet, f"{service}@{group}", changes, force=force) if stage else NO_FINDINGS
                result = found.add_to(rollout.push(group, after_s * (len(groups) - stage)))
                text = f"Canary {result.scope}: {result.summary}. Baking for {format_duration(after_s)}."
                following = [f"{service}@{name}" for name in groups[stage + 1 :]]
                then = f"Next: {following[0] if following else f'all workers of {service}'}."
                lines = [] if result.refused else [f"{text} {then}"]
                yield Result(report(result).data, lines, describe_unvalidated(result.unvalidated))
                with progress() as show:
                    problems = rollout.watch(after_s, partial(_show_time, show, result.scope))
                if problems:
                    break
            else:
                findings = Findings(findings.notes, preflight(fleet, service, changes, force=force).unvalidated)
                epoch = rollout.require_stages_active().last_epoch(service)
                yield from push_and_wait(fleet, service, changes, findings, seen_epoch=epoch, timeout_s=timeout_s)
        except ObjectionError:
            warn(stopped)
            raise
        except KeyboardInterrupt:
            signal.signal(signal.SIGINT, signal.SIG_IGN)  # A second Ctrl-C would interrupt the rollback.
            warn(stopped)
            raise
    if problems:
        data = {"problems": [{"worker": note.worker, "problem": str(note)} for note in problems]}
        yield Result(data, [stopped, notes_table("PROBLEM", problems)], exit_code=1)


def _show_time(show: Any, scope: str, left_s: float) -> None:
    show(f"Canary {scope}: {format_duration(left_s)} left. Press Ctrl-C to abort and roll back.")
