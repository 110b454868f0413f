"""Past values are used if, and only if, the host has every part of the pushes that set them."""

import os
from pathlib import Path
from unittest.mock import patch

from tars_settings import Fleet
from tests.model.aged.world import World
from tests.support.command_line import Person


def test_every_revision_of_alternating_operators_can_be_restored(ann: Person, tmp_path: Path) -> None:
    ben = Person("ben", tmp_path, ann.fleet)
    ann.type("keys", "add", "ben", ben.read("keys", "new")["public_key"])
    with patch.dict(os.environ, ann.environment), Fleet() as first:
        with patch.dict(os.environ, ben.environment), Fleet() as second:
            revisions = {}
            for rate in range(50):
                fleet = first if rate % 2 else second
                fleet.refresh()
                key = f"own_{rate}" if rate % 7 > 3 else "rate"  # The journals stay unchanged for some pushes.
                epoch = fleet.push("app", {key: rate}, force=True, timeout_s=0).epoch
                if key == "rate":
                    revisions[epoch] = rate
        for revision in list(revisions)[:-1]:
            assert first.plan_rollback("app", to=revision).values == {"rate": revisions[revision]}


def test_a_new_host_does_not_take_a_partly_compacted_push_for_the_whole(ann: Person, tmp_path: Path) -> None:
    """Each push keeps a key of its own, so no revision is missing from the history."""
    for number in range(1, 15):
        ann.type("push", "app", f"own_{number}=1", f"rate={number}", "--force")
    new_host = Person("ben", tmp_path, ann.fleet)
    assert "rate: (default)" not in new_host.type("history", "app").partition("revision 1\n")[0]
    assert "no longer known" in new_host.type("rollback", "app", "--to", "1", "--dry-run", exit_code=1)
    with patch.dict(os.environ, ann.environment), Fleet() as fleet:
        assert fleet.plan_rollback("app", to=1).values == {"rate": 1}


def test_a_refused_rollback_says_where_the_old_values_are(tmp_path):
    with World(tmp_path) as world:
        ben = Person("ben", tmp_path, world.variables)
        world.run("keys", "add", "ben", ben.read("keys", "new")["public_key"])
        world.run("push", "app", "rate=1", "--force")
        revision = ben.read("push", "app", "rate=50", "--force")["epoch"]
        for rate in range(5):
            world.run("push", "app", f"rate={rate}", "--force")
        world.run("push", "other", "rate=1", "--force")
        assert "ben has pushed to app. " in world.run("keys", "remove", "ben").output
        refusal = world.run("rollback", "app", "--to", revision, "--yes")
        assert refusal.exit_code == 1
        assert "tars-settings history app" in refusal.output

        world.run("export", tmp_path / "backup")
        new_host = Person("new", tmp_path, world.variables)
        new_host.type("import", tmp_path / "backup")
        assert "no longer known" in new_host.type("rollback", "app", "--to", "1", "--dry-run", exit_code=1)
