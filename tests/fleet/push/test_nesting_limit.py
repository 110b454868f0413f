"""The manual, the error and the check agree on how deeply a value may be nested."""

import json
import re
from typing import Any

import pytest

from tars_settings import PushError, Settings
from tars_settings.testing import InMemoryFleet
from tests.docs.reader import DOCS


class TreeSettings(Settings, service="app"):
    tree: Any = None


def test_a_value_may_be_nested_as_deeply_as_the_manual_says(tars_fleet: InMemoryFleet) -> None:
    (limit,) = re.findall(r"^Nesting depth.* (\d+)$", (DOCS / "reference" / "values.rst").read_text(), re.MULTILINE)
    deepest = json.loads("[" * int(limit) + "]" * int(limit))
    live = tars_fleet.join(TreeSettings)
    assert tars_fleet.push("app", {"tree": deepest}).is_ok
    assert live.current.tree == deepest
    with pytest.raises(PushError, match=f"{limit} levels"):
        tars_fleet.push("app", {"tree": [deepest]})
