"""What a mounted UI refuses, however a request spells its path or nests its values."""

from typing import Any

import httpx
import pytest
from pydantic import SecretStr
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.routing import Mount
from starlette.testclient import TestClient

from tars_settings import Settings, join
from tars_settings.ui import create_app
from tests.support.web import serve_app


class App(Settings, service="app"):
    rate: int = 1
    password: SecretStr = SecretStr("")
    limits: dict[str, Any] = {}
    words: list[Any] = []


def get_user(request):
    user = request.headers.get("x-user", "")
    if user == "guest" and request.method == "POST":
        raise HTTPException(403, "read-only")
    return user


def spell(route):
    """Yield paths that some version of Starlette routes to an endpoint."""
    for start in ("/settings/", "/settings//", "/settings///", "//settings/", "/settings/%2F", "/settings/%2F%2F"):
        for end in ("", "/", "%0A", "/%0A"):
            yield f"{start}api/{route}{end}"


@pytest.mark.parametrize("user", ["", "guest"])
def test_no_spelling_of_a_path_lets_a_stranger_or_a_reader_push_or_reveal(tars_fleet, user):
    app = Starlette(routes=[Mount("/settings", create_app(tars_fleet, get_user))])
    bodies = {"reveal": {"scope": "app", "key": "password"}, "push": {"scope": "app", "values": {"rate": 2}}}
    with join(App) as live, serve_app(app) as address, httpx.Client(follow_redirects=True) as client:
        tars_fleet.push("app", {"password": "sesame"})
        for route, body in bodies.items():
            for path in spell(route):
                response = client.post(address + path, json=body, headers={"X-User": user})
                assert response.status_code in (401, 403, 404), path
        assert live.current.rate == 1

        response = client.post(f"{address}/settings/api/reveal", json=bodies["reveal"], headers={"X-User": "ann"})
        assert response.json() == "sesame"


@pytest.mark.parametrize("reveal_secrets", [True, False])
@pytest.mark.parametrize("route", ["preview", "push"])
@pytest.mark.parametrize(("key", "start", "end"), [("limits", '{"a":', "}"), ("words", "[", "]")])
def test_a_deeply_nested_value_is_refused_with_the_reason(tars_fleet, reveal_secrets, route, key, start, end):
    client = TestClient(create_app(tars_fleet, lambda request: "ann", reveal_secrets=reveal_secrets))
    with join(App):
        # Which function runs out of stack first depends on the depth, and on the version of Python.
        for depth in (100, 400, 700, 950, 1_500, 100_000):
            text = start * depth + "1" + end * depth
            as_text = client.post(f"/api/{route}", json={"scope": "app", "texts": {key: text}})
            as_value = client.post(f"/api/{route}", content=f'{{"scope": "app", "values": {{"{key}": {text}}}}}')
            assert "deep" in as_text.json()["error"], depth
            assert "deep" in as_value.json()["error"], depth
