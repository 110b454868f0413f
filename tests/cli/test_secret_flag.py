"""`"secret": True` makes a value as secret as a secret type does, wherever the flag stands."""

import json
from dataclasses import dataclass
from typing import Annotated, Any

import pytest
from pydantic import BaseModel, Field, create_model

from tars_settings import Settings, explain
from tars_settings.settings.schema_builder import encode_schema
from tests.support.command_line import Person

FLAG: Any = Field(json_schema_extra={"secret": True})
Hidden = Annotated[str, FLAG]


class Door(BaseModel):
    name: str = ""
    code: Hidden = ""


class Login(BaseModel):
    word: str = "hush-default"


@dataclass
class Lock:
    code: str = Field(default="", json_schema_extra={"secret": True})


SHAPES = {
    "string": (Hidden, "hush-default", "hush-pushed", ""),
    "member": (Hidden | None, "hush-default", "hush-pushed", None),
    "items": (list[Hidden], ["hush-default"], ["hush-pushed"], []),
    "list": (Annotated[list[str], FLAG], ["hush-default"], ["hush-pushed"], []),
    "field of an item": (list[Door], [Door(code="hush-default")], [{"code": "hush-pushed"}], [{"name": "a"}]),
    "field of a dataclass": (list[Lock], [Lock(code="hush-default")], [{"code": "hush-pushed"}], []),
    "dict": (Annotated[dict[str, Any], FLAG], {"a": "hush-default"}, {"hush-name": "hush-pushed"}, {}),
    "model": (Annotated[Login, FLAG], Login(), {"word": "hush-pushed"}, {"word": ""}),
}


class Base(Settings, service="app"):
    pass


@pytest.mark.parametrize(("annotation", "default", "pushed", "empty"), SHAPES.values(), ids=list(SHAPES))
def test_a_flagged_value_is_neither_shown_nor_erased(tars_fleet, tmp_path, annotation, default, pushed, empty):
    model = create_model("App", __base__=Base, thing=(annotation, default))
    live, ann = tars_fleet.join(model), Person("ann", tmp_path)
    outputs = [encode_schema(model).decode(), ann.type("list", "app"), str(explain(live.current, "thing"))]

    outputs.append(ann.type("push", "app", f"thing:={json.dumps(pushed)}"))
    assert "hush-pushed" in live.current.model_dump_json()
    outputs.append(ann.type("push", "app", f"thing:={json.dumps(empty)}", exit_code=1))
    assert "erases it" in outputs[-1]

    live.set_problem("door", "cannot open with hush-pushed or hush-default")
    outputs += [str(live.status.problems), str(explain(live.current, "thing"))]
    for line in ("list app@test --json", "history app", "history app --json", "list app --save -"):
        outputs.append(ann.type(*line.split()))
    assert [output for output in outputs if "hush" in output] == []


def test_the_flag_covers_the_entries_and_fields_below_it(tars_fleet):
    class App(Settings, service="app"):
        codes: Annotated[dict[str, int], FLAG] = {"front": 918273}
        login: Annotated[Login, FLAG] = Login()

    live = tars_fleet.join(App)
    tars_fleet.push("app", {"codes.front": 5, "login.word": "hush"})
    assert [explain(live.current, key).value for key in ("codes.front", "login.word")] == ["*" * 10] * 2


def test_the_other_fields_of_an_item_can_be_emptied(tars_fleet, tmp_path):
    class App(Settings, service="app"):
        doors: list[Door] = []

    live = tars_fleet.join(App)
    tars_fleet.push("app", {"doors": [{"name": "front", "code": "hush"}]})
    Person("ann", tmp_path).type("push", "app", 'doors:=[{"name": "", "code": "hush"}]')
    assert live.current.doors == [Door(code="hush")]
