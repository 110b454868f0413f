"""Services that disagree on which names are one setting share `_all`. `apply` gives each its values, or refuses.

The classes are generated from three names, so one service's alias is often another's field. Plain pydantic says what
each worker must hold.
"""

import json
from random import Random

import pytest
from pydantic import AliasChoices, BaseModel, Field, create_model

from tars_settings import Settings
from tests.support.command_line import Person
from tests.support.sampling import sample

NAMES = ("rate", "gate", "level")


def generate_fields(random):
    """Return the names that each field reads, starting with its own. No name occurs twice in a class."""
    names = random.sample(NAMES, random.randint(1, 3))
    split = random.randint(1, len(names))
    return [part for part in (names[:split], names[split:]) if part]


def build_class(fields, base):
    definitions = {}
    for names in fields:
        alias = AliasChoices(*names) if len(names) > 1 else None
        definitions[names[0]] = (int, Field(0, validation_alias=alias))
    return create_model("Generated", __base__=base, **definitions)


def join(fleet, service, fields):
    class Base(Settings, service=service):
        pass

    return fleet.join(build_class(fields, Base))


def has_two_values(fields, values):
    return any(len({values[name] for name in names if name in values}) > 1 for names in fields)


def is_ambiguous(classes, name):
    """Return whether a name is no field's own, and stands for different fields in different classes."""
    own_names = {names[0] for fields in classes for names in fields if name in names}
    return len(own_names) > 1 and name not in own_names


def test_two_values_under_an_alias_and_a_name_of_its_alias_are_refused(tars_fleet, tmp_path):
    workers = [join(tars_fleet, "new", [["rate", "gate", "level"]]), join(tars_fleet, "old", [["gate", "level"]])]
    (tmp_path / "fleet.json").write_text(json.dumps({"_all": {"rate": 1, "level": 2}}))
    assert "two names of one setting" in Person("ci", tmp_path).type("apply", tmp_path / "fleet.json", exit_code=1)
    assert [worker.current.model_dump() for worker in workers] == [{"rate": 0}, {"gate": 0}]


@pytest.mark.parametrize("seed", sample(range(120), every=8))
def test_a_match_is_true_for_every_service(tars_fleet, tmp_path, seed):
    random, ci, file = Random(seed), Person("ci", tmp_path), tmp_path / "fleet.json"
    classes = [generate_fields(random) for _ in range(random.randint(2, 3))]
    workers = [join(tars_fleet, f"app{number}", fields) for number, fields in enumerate(classes)]
    known = [name for name in NAMES if any(name in names for fields in classes for names in fields)]

    for _ in range(4):
        tars_fleet.push("_all", {random.choice(known): random.randint(1, 2)}, force=True)
        values = {name: random.randint(1, 2) for name in random.sample(known, random.randint(1, len(known)))}
        options = random.choice([[], ["--prune"]])
        file.write_text(json.dumps({"_all": values}))
        before = [worker.current.model_dump() for worker in workers]
        result = ci.run("apply", file, *options)
        tars_fleet.settle()
        held = [worker.current.model_dump() for worker in workers]
        log = f"{classes} {values} {options}: from {before} to {held}\n{result.output}"
        if result.exit_code:
            assert held == before, log
            assert len(values) > 1 or options or is_ambiguous(classes, *values), log
            continue
        for fields, own in zip(classes, held, strict=True):
            assert not has_two_values(fields, values), log
            expected = build_class(fields, BaseModel)(**values).model_dump(exclude_unset=True)
            assert expected.items() <= own.items(), log
        assert ci.run("apply", file, *options, "--dry-run").exit_code == 0, log
