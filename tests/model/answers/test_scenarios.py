"""Short histories on which an answer was once wrong. Worker `a` is in the group `site`, and `b` is in none."""

from contextlib import contextmanager
from random import Random

import pytest

from tests.model.answers import health, reads
from tests.model.answers.applications import Application
from tests.model.answers.changes import Edit, Push, Rollback
from tests.model.answers.releases import TOO_HIGH, Release
from tests.model.answers.results import check_result
from tests.model.answers.trial import Trial
from tests.model.answers.values import pushed_numbers
from tests.model.answers.world import World

OLD, NEW = Release


@contextmanager
def start(release_of_a, release_of_b, local_keys_of_a=()):
    applications = [
        Application("a", ("site",), release_of_a, False, local_keys_of_a),
        Application("b", (), release_of_b, False, ()),
    ]
    with World(applications) as world:
        for application in applications:
            application.start(world.fleet)
        yield world


def prepare(world, scope, values=None, **options):
    """Push without checking the answers."""
    world.pushed_to |= dict.fromkeys(pushed_numbers(values), scope)
    world.fleet.push(scope, values, force=True, **options)
    world.revisions.record(scope)
    world.fleet.advance(1)


def check_push(world, scope, values={}, unset=(), **options):  # noqa: B006
    """Push, and check the preview, the result and the history."""
    world.pushed_to |= dict.fromkeys(pushed_numbers(values), scope)
    Trial(world, Random(0)).perform(Push(Edit(scope, values, unset), **options))


@pytest.mark.parametrize("force", [False, True])
def test_a_new_name_reaches_a_group_that_runs_only_the_old_release(force):
    with start(OLD, NEW) as world:
        check_push(world, "app@site", {"gate": 1000}, force=force)


def test_an_old_name_is_not_masked_in_a_group_that_runs_only_the_new_release():
    with start(NEW, OLD) as world:
        check_push(world, "app@site", {"threshold": 1000})
        prepare(world, "app@site", {"threshold": 1001}, for_s=600)
        world.temporary.add(1001)
        health.check_status(world, "app@site", "")


def test_the_history_has_a_value_that_was_inherited_under_an_old_name():
    with start(NEW, OLD) as world:
        prepare(world, "app", {"threshold": 1000})
        check_push(world, "app@site", {"gate": 1001})


def test_an_override_that_creates_a_model_gives_its_other_fields_a_value():
    with start(OLD, OLD) as world:
        prepare(world, "app@a", {"tls.depth": 1000})
        reads.check_get(world, "app", "tls.days")
        health.check_overview(world, "app", "")
        check_push(world, "app", {"tls.days": 1001})


def test_a_missing_model_is_previewed_as_null():
    with start(OLD, OLD) as world:
        check_push(world, "app@a", {"tls": None})
        prepare(world, "app", {"tls.depth": 1000})
        check_push(world, "app", unset=("tls.depth",))
        check_push(world, "app@b", {"tls": {"depth": 1001}})


def test_an_emptied_dict_is_an_override():
    with start(OLD, OLD) as world:
        prepare(world, "app@site", {"limits": {"read": 1000}})
        prepare(world, "app@site", unset=["limits.read"])
        reads.check_list(world, "app", "")


def test_workers_that_lack_a_pushed_setting_are_named():
    with start(NEW, OLD) as world:
        prepare(world, "app@site", {"legacy": 1000})
        reads.check_list(world, "app@site", "")
        check_push(world, "app", {"legacy": 1001})
        check_push(world, "app", unset=("legacy",))
        prepare(world, "_all", {"legacy": 1002})
        prepare(world, "_all", unset=["legacy"], for_s=600)
        reads.check_list(world, "app", "")


def test_a_result_omits_an_entry_that_was_removed_from_an_override():
    with start(OLD, OLD) as world:
        prepare(world, "app@a", {"tls": {"days": 1000}})
        prepare(world, "app@a", unset=["tls.days"])
        check_result(world, Edit("app", {"tls": None}), world.surfaces.run("push", "app", "tls:=null").data)


def test_a_setting_from_the_environment_needs_no_restart_when_it_is_unset():
    with start(OLD, OLD, local_keys_of_a=("port",)) as world:
        prepare(world, "app", {"port": 1000})
        check_push(world, "app", unset=("port",))


def test_an_override_of_one_field_does_not_concern_the_others():
    with start(OLD, OLD) as world:
        prepare(world, "app@site", {"db": {"size": 1000}})
        reads.check_get(world, "app", "db.pool")


def test_a_result_names_an_offline_override_under_the_other_name():
    with start(NEW, OLD) as world:
        prepare(world, "app@a", {"gate": 1000})
        world.find("app@a").get_lost(world.fleet)
        check_push(world, "app", {"threshold": 1001})


def test_a_whole_dict_is_previewed_with_a_caveat_if_a_worker_sets_entries():
    with start(OLD, OLD, local_keys_of_a=("limits.read",)) as world:
        prepare(world, "app@site", {"limits.read": 1000})
        check_push(world, "app@a", {"limits": {"read": 1001}})


def test_the_overview_shows_a_value_that_only_the_new_release_reads():
    with start(NEW, NEW) as world:
        prepare(world, "app", {"gate": 1000})
        worker = world.find("app@a")
        worker.exit(world.fleet)
        worker.release = OLD
        worker.start(world.fleet)
        health.check_overview(world, "app", "")


def test_a_push_to_all_has_no_caveat_for_a_renamed_setting_that_a_group_has_unset():
    with start(NEW, OLD) as world:
        prepare(world, "app@site", {"threshold": 1000})
        prepare(world, "app@site", unset=["threshold"])
        check_push(world, "_all", {"gate": 1001})


def test_an_override_of_another_entry_does_not_hold_back_an_unset():
    with start(NEW, NEW) as world:
        prepare(world, "app", {"limits.write": 1000})
        prepare(world, "app@site", {"limits.read": 1001})
        check_push(world, "app", unset=("limits",))
        prepare(world, "app", {"limits.write": 1002})
        assert world.fleet.push("app", unset=["limits"]).applied == ("app@a", "app@b")
        assert world.find("app@a").read_object()["limits"] == {"read": 1001, "write": 51}


def test_a_preview_names_a_worker_that_rejects_the_old_value():
    application = Application("a", (), NEW, True, ())
    with World([application]) as world:
        application.start(world.fleet)
        prepare(world, "app", {"rate": TOO_HIGH})
        check_push(world, "app@a", {"rate": 1000})


def test_a_preview_does_not_demand_a_restart_for_the_startup_value():
    with start(NEW, NEW) as world:
        prepare(world, "app", {"port": 1000})
        check_push(world, "app", unset=("port",))


def test_a_rollback_restores_a_dict_without_the_entry_that_was_unset():
    with start(NEW, NEW) as world:
        prepare(world, "app", {"limits": {"read": 1000}})
        prepare(world, "app", unset=["limits.read"])
        assert world.find("app@a").read_object()["limits"] == {}
        prepare(world, "app", unset=["limits"])
        Trial(world, Random(0)).perform(Rollback("app"))
        assert world.find("app@a").read_object()["limits"] == {}
