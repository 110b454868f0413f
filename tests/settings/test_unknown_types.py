"""Some applications use `type` in `json_schema_extra` for their own forms."""

from http import HTTPMethod
from pathlib import Path
from typing import Annotated, Literal

import pytest
from pydantic import Field, SecretStr, create_model

from tars_settings import Settings
from tars_settings.schema.model import parse_schema
from tars_settings.settings.schema_builder import encode_schema


@pytest.mark.parametrize("own_type", ["float", "enum", {"widget": "slider"}])
@pytest.mark.parametrize(
    "annotation", [Annotated[float, Field(le=1)], int | None, Literal["a", "b"], HTTPMethod, Path, SecretStr, list[int]]
)
def test_a_type_that_json_schema_does_not_know_changes_nothing(annotation, own_type):
    def describe(**extra):
        field = Field(description="Text", json_schema_extra={"unit": "s", **extra})
        return parse_schema(encode_schema(create_model("App", __base__=Settings, value=(annotation, field)))).properties

    assert describe(type=own_type) == describe()
