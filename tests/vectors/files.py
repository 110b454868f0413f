"""The test vectors in this folder, by the name of their file."""

import json
from pathlib import Path

import pytest

VECTORS = {path.stem: json.loads(path.read_text("utf-8")) for path in Path(__file__).parent.glob("*.json")}


def cases(file: str, key: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("case", VECTORS[file][key], ids=lambda case: case.get("name") or case["id"])
