"""The steps that all writing commands share: pre-flight validation, publishing and reporting."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Any

from msgspec import Struct, structs

from tars_settings.cli.terminal.output import Result, Table, confirm, format_duration, progress, warn
from tars_settings.cli.terminal.style import Line, Span, Style
from tars_settings.cli.views.common import describe_rollout_conflicts, notes_table
from tars_settings.connection.runtime import resolve_runtime
from tars_settings.errors import ObjectionError
from tars_settings.fleet.changes import Changes
from tars_settings.fleet.credentials import load_operator_config
from tars_settings.fleet.fleet import Fleet
from tars_settings.fleet.push.result import PushResult, WorkerKey
from tars_settings.protocol.temporary import CANCEL_TTL_S
from tars_settings.text import plural


class Findings(Struct, frozen=True):
    """What pre-flight validation found without stopping the push."""

    notes: tuple[str, ...] = ()
    """The objections that `--force` overrode."""
    unvalidated: tuple[WorkerKey, ...] = ()
    """As in `PushResult`."""

    def add_to(self, result: PushResult) -> PushResult:
        """Return the result of the push that was validated, with the workers that gave no verdict."""
        return structs.replace(result, unvalidated=self.unvalidated)


NO_FINDINGS = Findings()


def retrying_fleet(timeout_s: float) -> Fleet:
    """Return a fleet that retries transient connection failures for *timeout_s*."""
    config = load_operator_config()
    return Fleet(config, runtime=replace(resolve_runtime(config.broker), retry_s=timeout_s))


def preflight(fleet: Fleet, scope: str, changes: Changes, *, force: bool = False, ask: bool = True) -> Findings:
    """Validate changes, and return the findings to report with the result.

    Raises PushError for an unknown service or key, an invalid value, or a push that cannot be signed. With *ask*, a
    sample of live workers also runs its validators. With *force*, objections become warnings, and no worker is
    queried, because the values are published regardless.
    """
    try:
        findings = Findings(unvalidated=fleet.check(scope, changes.values, changes.unset, ask=ask and not force))
    except ObjectionError as error:
        if not force:
            suggest_force(error)
            raise
        findings = Findings(notes=(str(error),))
    if changes.keys and fleet.config.writer_key:  # Users without a writer key can still preview changes.
        fleet.try_signing(scope, **structs.asdict(changes))
    return findings


def suggest_force(error: ObjectionError) -> None:
    """Add a hint on `--force` to an objection, unless a typo is its likely cause."""
    if not error.is_mistake:
        error.add_note("To push it anyway, add --force.")


def push_and_wait(
    fleet: Fleet, scope: str, changes: Changes, findings: Findings = NO_FINDINGS, **options: Any
) -> Iterator[Result]:
    """Publish changes, wait for acknowledgements, and yield the result. Offers a rollback if workers reject it.

    *findings* come from `preflight`, and *options* are passed to `Fleet.push`.
    """
    latest: PushResult | None = None

    def on_progress(result: PushResult) -> None:
        nonlocal latest
        latest = findings.add_to(result)
        show_progress(
            f"Revision {result.epoch}: waiting for {plural(len(result.waiting), 'worker')}. "
            "Press Ctrl-C to stop waiting."
        )

    for conflict in describe_rollout_conflicts(fleet.snapshot(scope), scope, changes):
        warn(conflict)
    try:
        with progress() as show_progress:
            result = fleet.push(scope, force=True, on_progress=on_progress, **(structs.asdict(changes) | options))
    except KeyboardInterrupt:
        if latest is None or fleet.last_epoch(scope) < latest.epoch:
            raise  # Nothing was published yet.
        yield report(latest, f"Stopped waiting. Revision {latest.epoch} of {scope} is published and stays in effect.")
        return
    yield from report_push(fleet, changes, findings.add_to(result), findings.notes)


def report_push(fleet: Fleet, changes: Changes, result: PushResult, objections: Iterable[str]) -> Iterator[Result]:
    """Yield the result of a push with all its warnings. Offers a rollback if workers reject it."""
    scope = result.scope
    notes = [*objections, *fleet.find_ambiguous(scope, changes.values), *fleet.problems]
    if changes.for_s > CANCEL_TTL_S and not result.is_unchanged:
        time = format_duration(changes.for_s)
        notes.append(
            f"The values expire in {time}. To keep them, push them without --for."
            if changes.values
            else f"The previous values return in {time}. To remove them permanently, omit --for."
        )
    yield report(result, *notes)
    if (result.refused or result.left) and not result.is_final and confirm(f"Roll back revision {result.epoch}?"):
        yield report(fleet.roll_back(scope, result.epoch))


def report(result: PushResult, *notes: str) -> Result:
    """Report which workers applied a push, and why the rest did not."""
    advice = list(result.warnings)
    if not (result.online or result.replaced):
        advice.append("If workers are running, run `tars-settings doctor` to find out why they are not reporting.")
    if not (result.is_ok or result.replaced or result.overwritten or result.is_final):
        advice.append(f"To roll back, run: tars-settings rollback {result.scope} {result.epoch}")
    is_everywhere = result.applied and not result.notes
    style: Style = "bad" if not result.is_ok else "good" if is_everywhere else "warning"
    start = (
        f"Nothing to push: {result.scope} already has these values from revision {result.epoch}, and "
        if result.is_unchanged
        else f"Revision {result.epoch} of {result.scope}: "
    )
    text: list[Line | Table] = [
        Line(start, Span(result.summary, style), "."),
        notes_table("NOTE", result.notes),
    ]
    return Result(result.to_dict(), text, list(dict.fromkeys((*notes, *advice))), exit_code=0 if result.is_ok else 1)
