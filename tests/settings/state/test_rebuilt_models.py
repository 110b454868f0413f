"""A nested model whose names only the outer class's `model_rebuild` resolves."""

import subprocess
import sys

PROGRAM = """
from pydantic import BaseModel
from tars_settings import Settings
from tars_settings.testing import InMemoryFleet

class Pool(BaseModel):
    idle: "timedelta | None" = None
    size: int = 1

class App(Settings, service="app"):
    pool: Pool | None = None

def rebuild():
    from datetime import timedelta
    App.model_rebuild()

rebuild()
with InMemoryFleet() as fleet:
    settings = App()
    fleet.join(settings)
    for size in (2, 3):
        print(fleet.push("app", {"pool.size": size}).is_ok, settings.pool.size)
"""


def test_it_takes_several_pushes():
    # In a process of its own: an unresolved name is sought in every settings class, and other tests leave hundreds.
    assert subprocess.check_output([sys.executable, "-c", PROGRAM], text=True) == "True 2\nTrue 3\n"
