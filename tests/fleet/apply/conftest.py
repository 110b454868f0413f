import json

import pytest

from tests.support.command_line import Person


@pytest.fixture
def commit(tars_fleet, tmp_path):
    """Applies a file with these values for the service `app`, and returns the output."""

    def commit(values, *options, exit_code=0):
        file = tmp_path / "fleet.json"
        file.write_text(json.dumps({"app": values}))
        return Person("ci", tmp_path).type("apply", file, *options, exit_code=exit_code)

    return commit
