"""`push --first`: some groups try new values before all workers of a service get them."""

import signal
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any

from tars_settings.cli.display import list_notes
from tars_settings.cli.output import Result, format_duration, progress, warn
from tars_settings.cli.pushing import check, push_and_wait, report
from tars_settings.errors import ObjectionError
from tars_settings.fleet.fleet import Fleet
from tars_settings.fleet.history.log import Changes
from tars_settings.fleet.rollout import Rollout
from tars_settings.fleet.snapshot.notes import Note


def run_rollout(
    fleet: Fleet,
    service: str,
    changes: Changes,
    groups: Sequence[str],
    after_s: int,
    notes: list[str],
    timeout_s: int,
    *,
    force: bool,
) -> Iterator[Result]:
    """Push to one group after the other, and then to the service. If a worker has a problem, the former values return.

    *after_s* is the time for which each group tries the values. The pre-flight check runs before each stage after the
    first, unless *force* is set. The other arguments are those of `push_and_wait`.
    """
    stopped = f"Stopped: nothing was pushed to {service}, and the former values apply again."
    problems: list[Note] = []
    with Rollout(fleet, service, changes, timeout_s) as trial:
        try:
            for group in groups:
                trial.check(group)
            if dropped := trial.dropped_entries():
                warn(f"The canary stages keep {', '.join(dropped)}: only the final push removes dict entries.")
            for number, group in enumerate(groups):
                if number:
                    check(fleet, f"{service}@{group}", changes, force=force)
                result = trial.push(group, after_s * (len(groups) - number))
                text = f"{result.scope}: {len(result.applied)} workers try the values for {format_duration(after_s)}."
                following = [f"{service}@{name} tries them too" for name in groups[number + 1 :]]
                then = f"Then {following[0] if following else f'all workers of {service} get them'}."
                yield Result(report(result).data, [] if result.refused else [f"{text} {then}"])
                with progress() as show:
                    problems = trial.watch(after_s, partial(_show_time, show, result.scope))
                if problems:
                    break
            else:
                check(fleet, service, changes, force=force)
                epoch = trial.check_pushes().last_epoch(service)
                yield from push_and_wait(fleet, service, changes, notes, seen_epoch=epoch, timeout_s=timeout_s)
        except ObjectionError:
            warn(stopped)
            raise
        except KeyboardInterrupt:
            signal.signal(signal.SIGINT, signal.SIG_IGN)  # Another one would interrupt the return of the former values.
            warn(stopped)
            raise
    if problems:
        data = {"problems": [{"worker": note.worker, "problem": str(note)} for note in problems]}
        yield Result(data, [stopped, list_notes("PROBLEM", problems)], exit_code=1)


def _show_time(show: Any, scope: str, left_s: float) -> None:
    show(f"{scope} tries the values for {format_duration(left_s)} more. After Ctrl-C, the former ones return.")
