"""`apply`: syncs the fleet with the desired state in YAML, TOML or JSON files."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from tars_settings.cli.command import argument, command, option
from tars_settings.cli.formats.key_value import parse_duration_option
from tars_settings.cli.formats.load import SUFFIXES, read_object_file, read_values
from tars_settings.cli.options import (
    force_option,
    reason_option,
    timeout_option,
)
from tars_settings.cli.pushing import preflight, push_and_wait, retrying_fleet
from tars_settings.cli.terminal.output import EXIT_DIFFERENT, Result
from tars_settings.cli.views.common import notes_table
from tars_settings.cli.views.preview import preview, with_differences
from tars_settings.errors import PushError, StorageError
from tars_settings.fleet.changes import Changes
from tars_settings.fleet.fleet import Fleet
from tars_settings.fleet.snapshot.diff import diff_values, keys_to_prune
from tars_settings.fleet.snapshot.masking import masked_keys
from tars_settings.fleet.snapshot.notes import status_notes
from tars_settings.fleet.snapshot.snapshot import FleetSnapshot
from tars_settings.protocol.names import KeySet, is_scope, overlap
from tars_settings.text import plural


@command("apply", example="tars-settings apply settings/ --dry-run")
@argument("path", metavar="PATH", help="A YAML, TOML or JSON file, or a directory of such files.")
@option("--dry-run", is_flag=True, help="Show the diff without pushing. Exit with 4 if there is drift.")
@option("--prune", is_flag=True, help="Unset values that are not in the files, except secrets.")
@reason_option
@timeout_option
@force_option
def apply(path: str, dry_run: bool, prune: bool, reason: str, timeout: str, force: bool) -> Iterator[Result]:
    """Push the diff between the desired state and the fleet, one scope at a time."""
    timeout_s = parse_duration_option("--timeout", timeout)
    with retrying_fleet(timeout_s) as fleet:
        desired = _read_scopes(fleet.snapshot(), path)
        snapshot = fleet.snapshot(*desired)
        compared = {
            scope: _compare(snapshot, scope, desired[scope], prune=prune) for scope in snapshot.sort_scopes(desired)
        }
        differences = {scope: changes for scope, (changes, _) in compared.items() if changes.keys}
        notes = [
            f"{scope} keeps {', '.join(sorted(kept))}: --prune skips secrets and unknown settings. "
            "Use `unset` to remove them."
            for scope, (_, kept) in compared.items()
            if kept
        ]
        problems = {}
        for scope, changes in differences.items():  # Validate every scope before pushing to any.
            try:
                problems[scope] = preflight(fleet, scope, changes, force=force, ask=not dry_run)
            except PushError as error:
                error.add_note(f"Nothing was pushed. The error is under {scope} in {path}.")
                raise
        if dry_run:
            yield _show(fleet, path, differences, notes)
            return
        for scope, changes in differences.items():
            exit_codes, before = list[int](), fleet.snapshot(scope)
            options = {"reason": reason, "seen_epoch": snapshot.last_epoch(scope), "timeout_s": timeout_s}
            for result in push_and_wait(fleet, scope, changes, problems[scope], **options):
                yield result if exit_codes else with_differences(result, before, scope, changes)
                exit_codes.append(result.exit_code)
            if any(exit_codes):
                raise PushError(f"stopped after {scope}. Fix the files, or run the command again to continue")
        worker_notes = (note for worker in fleet.workers() for note in status_notes(worker))
        refused = [note for note in worker_notes if note.kind == "refused" and note.scope in desired]
    text = f"{'The' if differences else 'Nothing to do: the'} fleet matches {path}."
    data = {"refused": list(dict.fromkeys(note.worker for note in refused))}
    yield Result(data, [text, notes_table("PROBLEM", refused)], notes, exit_code=1 if refused else 0)


def _show(fleet: Fleet, path: str, differences: Mapping[str, Changes], notes: Sequence[str]) -> Result:
    previews = [preview(fleet, scope, changes, differences) for scope, changes in differences.items()]
    if not previews:
        return Result([], [f"The fleet matches {path}."], notes)
    count = sum(len(changes.keys) for changes in differences.values())
    summary = f"{plural(count, 'setting')} to change in {plural(len(previews), 'scope')}. Nothing was pushed."
    lines = [line for result in previews for line in result.text]
    return Result([result.data for result in previews], [*lines, "", summary], notes, exit_code=EXIT_DIFFERENT)


def _compare(
    snapshot: FleetSnapshot, scope: str, desired: Mapping[str, Any], *, prune: bool
) -> tuple[Changes, set[str]]:
    """Return the changes to push, and the keys that pruning keeps because they are secret or unknown."""
    secrets = KeySet(setting.info.key for setting in snapshot.settings(scope) if setting.info.secret)
    for key in filter(secrets.overlaps, desired):
        raise PushError(
            f"{key} of {scope} is a secret: remove it from the files, and run `tars-settings push {scope} {key}`"
        )
    assignments = snapshot.assignments(scope)
    surplus = keys_to_prune(assignments, desired) if prune else {}
    kept = masked_keys(snapshot, scope, surplus)
    return Changes(diff_values(assignments, desired), [key for key in surplus if key not in kept]), kept


def _read_scopes(snapshot: FleetSnapshot, path: str) -> dict[str, dict[str, Any]]:
    """Return the desired values by scope. Raises StorageError."""
    scopes: defaultdict[str, dict[str, Any]] = defaultdict(dict)
    known: defaultdict[str, KeySet] = defaultdict(KeySet)
    files: dict[tuple[str, str], str] = {}
    """The file that sets each `(scope, key)`."""
    for file in _find_files(path):
        contents = read_object_file(file)
        if contents.get("type") == "object" and "properties" in contents:
            continue  # A JSON Schema for these files may be stored next to them.
        for scope, content in contents.items():
            if scope.startswith(("x-", ".")) and scope not in snapshot.services():
                continue  # An extension key that only holds YAML anchors, as in Compose files.
            if not is_scope(scope) or not isinstance(content, dict | None):
                raise StorageError(
                    f"{file}: {scope!r} is not a service with values. Expected `SERVICE:` followed by `KEY: VALUE`"
                )
            for key, value in read_values(snapshot, scope, content or {}).items():
                if known[scope].overlaps(key):
                    other = next(files[scope, other] for other in scopes[scope] if overlap(other, key))
                    places = f"{other} and {file} both set" if other != file else f"{file} repeats"
                    raise StorageError(f"{places} {key} of {scope}: remove one of the two")
                known[scope].add(key)
                scopes[scope][key], files[scope, key] = value, file
            scopes[scope]  # Create the entry, so that `--prune` also covers a scope without values.
    return scopes


def _find_files(path: str) -> Iterable[str]:
    if not path:  # `Path("")` would mean the current directory.
        raise StorageError("PATH is empty: specify a file or a directory")
    if not Path(path).is_dir():
        return [path]
    files = [file for file in Path(path).rglob("*") if file.suffix.lower() in SUFFIXES]
    visible = [file for file in files if not any(part.startswith(".") for part in file.relative_to(path).parts)]
    if not visible:
        raise StorageError(f"{path} contains no YAML, TOML or JSON files")
    return sorted(map(str, visible))
