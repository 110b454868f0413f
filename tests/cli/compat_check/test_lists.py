"""`check` reports a field in a pushed list exactly if the release would lose its value."""

import json
from pathlib import Path
from runpy import run_path

import pytest

from tests.support.source_files import rewrite_module

RUNNING = """
from pydantic import AliasChoices, BaseModel, Field, model_validator
from tars_settings import Settings

class Tool(BaseModel):
    limit: int = 0

class App(Settings, service="app"):
    tools: list[Tool] = []
"""
PUSHED = [{"limit": 77, "typo": 1}]
LIMIT, TOOLS = "limit: int = 0", "tools: list[Tool] = []"
MIGRATION = """quota: int = 0
    @model_validator(mode="before")
    @classmethod
    def migrate(cls, values):
        return {"quota": values.get("limit", 0)}"""
RENAMED_LIST = 'plugins: list[Tool] = Field([], validation_alias=AliasChoices("plugins", "tools"))'


@pytest.mark.parametrize(
    ("field", "setting", "is_lost"),
    [
        pytest.param(LIMIT, TOOLS, False, id="unchanged"),
        pytest.param("quota: int = 0", TOOLS, True, id="renamed"),
        pytest.param("quota: int = 0", RENAMED_LIST, True, id="renamed with its list"),
        pytest.param(
            'quota: int = Field(0, validation_alias=AliasChoices("quota", "limit"))', TOOLS, False, id="alias"
        ),
        pytest.param(MIGRATION, TOOLS, False, id="validator"),
        pytest.param('model_config = {"extra": "allow"}', TOOLS, False, id="extra"),
    ],
)
def test_check_agrees_with_the_release(ann, workers, tmp_path, monkeypatch, field, setting, is_lost):
    monkeypatch.chdir(tmp_path)
    Path("running.py").write_text(RUNNING)
    rewrite_module(Path("release.py"), RUNNING.replace(LIMIT, field).replace(TOOLS, setting))
    assert ("77" not in run_path("release.py")["App"](tools=PUSHED).model_dump_json()) == is_lost

    workers.join("one", run_path("running.py")["App"])
    ann.type("push", "app", f"tools={json.dumps(PUSHED)}", "--no-strict")
    output = ann.type("check", "release:App", exit_code=4 if is_lost else 0)
    assert ("no longer reads the field limit in tools" in output) == is_lost
    assert "typo" not in output
