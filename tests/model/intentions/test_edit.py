"""Generated intentions in `edit`. `MODEL_EDITS` sets their number, and `MODEL_SEED` chooses other ones."""

import json
import os
import re
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from tars_settings import PushError
from tars_settings.fleet.push import editable_settings, parse_edits, show_entry_names
from tars_settings.mask import MASK
from tars_settings.testing import InMemoryFleet
from tests.model.intentions.trial import KEY, Trial
from tests.support.command_line import Person

EDITS = int(os.environ.get("MODEL_EDITS", "0")) or 40
BATCH = 20


def edit_value(trial: Trial, shown: Any) -> str:
    """Return the edited JSON. The user leaves masks alone, and retypes only a value that is masked as a whole."""
    start = shown
    if shown in (MASK, None):
        start = trial.edited.held
        if isinstance(start, dict):
            start = {name: item for name, item in start.items() if name in trial.case.pushed_names}
    text = json.dumps(trial.intention.apply_to(start))
    trial.log += [f"- {json.dumps(shown)}", f"+ {text}"]
    return text


def edit_file(trial: Trial, file: Path) -> str:
    """Stand in for the editor."""
    text = file.read_text("utf-8")
    line = re.search(rf"^(?:# )?{KEY} = (.*)$", text, re.MULTILINE)
    assert line
    return text.replace(line[0], f"{KEY} = {edit_value(trial, json.loads(line[1]))}")


def run_edit(directory: Path, trial: Trial) -> None:
    variables = {name: value for name, value in os.environ.items() if name.startswith("TARS_SETTINGS_")}
    with (
        patch("tars_settings.cli.commands.edit._run_editor", partial(edit_file, trial)),
        patch("tempfile.tempdir", str(directory)),
    ):
        trial.log.append(Person("ann", directory, variables).run("edit", trial.edited.scope).output)


def run_core(trial: Trial) -> None:
    """Do what `edit` does with a list or dict, without the cost of a command."""
    snapshot, scope = trial.fleet.snapshot(), trial.edited.scope
    (setting,) = show_entry_names(snapshot, scope, editable_settings(snapshot, scope, in_use={}))
    text = edit_value(trial, setting.value)
    try:
        values, unset = parse_edits(snapshot, scope, {KEY: text}, {KEY: setting.value})
        trial.fleet.push(scope, values, unset=unset)
    except PushError as error:
        trial.log.append(str(error))


@pytest.mark.parametrize("first", range(0, EDITS, BATCH))
def test_an_edit_does_exactly_what_the_user_meant_or_nothing(first: int, tmp_path: Path) -> None:
    published = 0
    for number in range(first, first + BATCH):
        with InMemoryFleet(manual_clock=True) as fleet:
            trial = Trial(fleet, "app", f"{os.environ.get('MODEL_SEED', '')}-{number}")
            uses_command = number % 5 == 0 or trial.case.shape[0] not in ("list", "dict")
            published += trial.judge(partial(run_edit, tmp_path) if uses_command else run_core)
    assert published, "no edit was pushed, so this batch shows nothing"
