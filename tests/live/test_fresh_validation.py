"""No result of an earlier validation is reused, because a validator can depend on more than its input."""

from pathlib import Path
from typing import Annotated

import pytest
from pydantic import AfterValidator, BaseModel

from tars_settings import ConflictError, Settings

texts_read = []


def read_file(path):
    if not path:
        return ""
    text = Path(path).read_text()
    texts_read.append(text)
    return text


FromFile = Annotated[str, AfterValidator(read_file)]


class Llm(BaseModel):
    prompt: FromFile = ""


class App(Settings, service="app"):
    rate: int = 1
    greeting: FromFile = ""
    llm: Llm = Llm()


@pytest.fixture(params=["class", "instance"])
def live(request, tars_fleet):
    return tars_fleet.join(App if request.param == "class" else App())


@pytest.fixture
def file(tmp_path):
    texts_read.clear()
    file = tmp_path / "text"
    file.write_text("old")
    return file


def test_a_push_validates_the_unchanged_settings_again(tars_fleet, live, file):
    tars_fleet.push("app", {"greeting": str(file), "llm.prompt": str(file)})
    assert (live.current.greeting, live.current.llm.prompt) == ("old", "old")
    file.write_text("new")
    assert tars_fleet.push("app", {"rate": 2}).is_ok
    assert (live.current.greeting, live.current.llm.prompt) == ("new", "new")


def test_a_forced_push_does_not_apply_the_result_of_an_earlier_preflight_validation(tars_fleet, live, file):
    # An outdated revision would be refused before validation.
    future_epoch = tars_fleet.push("app", {"rate": 2}).epoch + 1
    with pytest.raises(ConflictError):
        tars_fleet.push("app", {"greeting": str(file)}, expect_epoch=future_epoch)
    assert "old" in texts_read, "the worker must have validated the abandoned push"
    file.write_text("new")
    assert tars_fleet.push("app", {"greeting": str(file)}, force=True).is_ok
    assert live.current.greeting == "new"
