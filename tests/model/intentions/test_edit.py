"""Generated intentions in `edit`. `MODEL_EDITS` sets their number, and `MODEL_SEED` chooses other ones."""

import json
import os
import re
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pytest

from tars_settings.mask import MASK
from tars_settings.testing import InMemoryFleet
from tests.model.intentions.trial import KEY, Trial
from tests.support.command_line import Person

EDITS = int(os.environ.get("MODEL_EDITS", "0")) or 60
BATCH = 20


def edit_file(trial: Trial, file: Path) -> str:
    """Stand in for the editor. The user leaves masks alone, and retypes only a value that is masked as a whole."""
    text = file.read_text("utf-8")
    line = re.search(rf"^(?:# )?{KEY} = (.*)$", text, re.MULTILINE)
    assert line
    shown = json.loads(line[1])
    if shown in (MASK, None):
        shown = trial.edited.held
        if isinstance(shown, dict):
            shown = {name: item for name, item in shown.items() if name in trial.case.pushed_names}
    new_line = f"{KEY} = {json.dumps(trial.intention.apply_to(shown))}"
    trial.log += [f"- {line[0]}", f"+ {new_line}"]
    return text.replace(line[0], new_line)


def run_edit(directory: Path, trial: Trial) -> None:
    variables = {name: value for name, value in os.environ.items() if name.startswith("TARS_SETTINGS_")}
    with (
        patch("tars_settings.cli.commands.edit._run_editor", partial(edit_file, trial)),
        patch("tempfile.tempdir", str(directory)),
    ):
        trial.log.append(Person("ann", directory, variables).run("edit", trial.edited.scope).output)


@pytest.mark.parametrize("first", range(0, EDITS, BATCH))
def test_an_edit_does_exactly_what_the_user_meant_or_nothing(first: int, tmp_path: Path) -> None:
    published = 0
    for number in range(first, first + BATCH):
        with InMemoryFleet(manual_clock=True) as fleet:
            trial = Trial(fleet, "app", f"{os.environ.get('MODEL_SEED', '')}-{number}")
            published += trial.judge(partial(run_edit, tmp_path))
    assert published, "no edit was pushed, so this batch shows nothing"
