"""The present values of the fleet in the workers of the next release: `tars-settings check`."""

import os
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from importlib import import_module
from typing import Any

import tars_settings
from tars_settings.cli.arguments import UsageError
from tars_settings.cli.compat_check import rehearse_release
from tars_settings.cli.display import list_notes
from tars_settings.cli.output import DIFFERENT, Result
from tars_settings.fleet.fleet import Fleet, require_snapshot
from tars_settings.fleet.snapshot.notes import Note
from tars_settings.settings.model import Settings, read_local_values, service_name
from tars_settings.settings.provenance import LocalValues


def check_classes(paths: Iterable[str]) -> Iterator[Result]:
    """Yield what the workers of each service would refuse. *paths* are such as `app.config:Stt`. Raises UsageError."""
    services = defaultdict[str, dict[type[Settings], LocalValues]](dict)
    with _without_fleet():
        for path in paths:
            model = _load(path)
            services[service_name(model)][model] = read_local_values(model)
    with tars_settings.Fleet() as fleet:
        for service, models in services.items():
            yield _check_service(fleet, service, models)


def _check_service(fleet: Fleet, service: str, models: dict[type[Settings], LocalValues]) -> Result:
    scopes = {scope for worker in require_snapshot(fleet, service).workers(service) for scope in worker.scopes}
    notes, missing = rehearse_release(fleet.snapshot(*scopes), service, models)
    problems = [note for note in notes if note.is_problem]
    lost = [note for note in notes if note.kind == "unknown"]
    old = [note for note in notes if note.kind == "still refused"]
    names = ", ".join(sorted(missing))
    return Result(
        {
            "service": service,
            "problems": _describe(problems),
            "lost": _describe(lost),
            "old_problems": _describe(old),
            "not_set": sorted(missing),
        },
        [
            list_notes("PROBLEM", problems),
            list_notes("LOST VALUE", lost),
            list_notes("OLD PROBLEM", old),
            *([] if problems or lost else [f"This release accepts the values of {service}."]),
        ],
        [f"Set {names} here too: without a value, validators of the whole class do not run."] if missing else [],
        exit_code=1 if problems else DIFFERENT if lost else 0,
    )


def _describe(notes: Iterable[Note]) -> list[dict[str, str]]:
    return [{"worker": note.worker, "key": note.key, "note": str(note)} for note in notes]


@contextmanager
def _without_fleet() -> Iterator[None]:
    """Keep a program that joins when it is imported from becoming a worker."""
    name = "TARS_SETTINGS_BROKER"
    former = {name: os.environ[name]} if name in os.environ else {}
    os.environ[name] = ""
    try:
        yield
    finally:
        del os.environ[name]
        os.environ.update(former)


def _load(path: str) -> type[Settings]:
    """Return the class that a path such as `app.config:Stt` names."""
    module, _, name = path.partition(":")
    if not (module and name):
        raise UsageError(f"{path} is not a class: write MODULE:CLASS, such as app.config:Stt")
    sys.path.insert(0, "")
    try:
        model: Any = getattr(import_module(module), name)
    except Exception as error:  # The module is the program of the user.
        raise UsageError(f"{path} cannot be loaded: {type(error).__name__}: {error}") from None
    if not (isinstance(model, type) and issubclass(model, Settings)):
        raise UsageError(f"{path} is not a tars_settings.Settings class")
    return model
