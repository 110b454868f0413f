"""`apply` does about ten times the work for ten times the settings with aliases."""

import json
from functools import partial
from itertools import count

import pytest
from pydantic import AliasChoices, Field, create_model

from tars_settings import Settings
from tests.growth.lines import assert_linear
from tests.support.command_line import Person


@pytest.mark.parametrize(("pushed", "exit_code"), [("new", 0), ("old", 4)], ids=["match", "move"])
def test_a_dry_run_of_apply_is_linear_in_the_renamed_settings(tars_fleet, tmp_path, pushed, exit_code):
    numbers = count()

    def prepare(size):
        service = f"app{next(numbers)}"

        class Base(Settings, service=service):
            pass

        fields = {f"new{n}": (int, Field(0, validation_alias=AliasChoices(f"new{n}", f"old{n}"))) for n in range(size)}
        tars_fleet.join(create_model("App", __base__=Base, **fields))
        tars_fleet.push(service, {f"{pushed}{n}": 1 for n in range(size)})
        file = tmp_path / "fleet.json"
        file.write_text(json.dumps({service: dict.fromkeys(fields, 1)}))
        return partial(Person("ci", tmp_path).type, "apply", file, "--dry-run", exit_code=exit_code)

    assert_linear(prepare, 20)
