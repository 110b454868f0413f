"""The browser code in `static/`: all of it is packaged and served, and nothing beside it."""

import tomllib
from pathlib import Path

import pytest
from starlette.testclient import TestClient

import tars_settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app

PACKAGE = Path(tars_settings.__file__).parent
STATIC = PACKAGE / "ui" / "static"
PARENT = "%2e%2e"  # The client would resolve a literal `..` itself.
FILES = {path for path in STATIC.rglob("*") if path.is_file()}


def test_the_package_data_includes_every_file() -> None:
    project = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text(encoding="utf-8"))
    packaged = set()
    for pattern in project["tool"]["setuptools"]["package-data"]["tars_settings"]:
        packaged.update(PACKAGE.glob(pattern))
    assert FILES - packaged == set()


def test_every_file_is_served_with_the_content_security_policy(tars_fleet: InMemoryFleet) -> None:
    client = TestClient(create_app(tars_fleet, lambda _: "ann"))
    for path in FILES:
        response = client.get(f"/{path.relative_to(STATIC).as_posix()}")
        assert response.content == path.read_bytes()
        assert "script-src 'self'" in response.headers["content-security-policy"]


@pytest.mark.parametrize("path", ["/state/", f"/{PARENT}/security.py", f"/state/{PARENT}/{PARENT}/security.py"])
def test_folders_and_files_outside_are_not_served(tars_fleet: InMemoryFleet, path: str) -> None:
    assert TestClient(create_app(tars_fleet, lambda _: "ann")).get(path).status_code == 404
