"""Under real servers, a stage counts what a client has seen of plain requests and streams."""

from contextlib import ExitStack, closing
from http.client import HTTPConnection, IncompleteRead
from pathlib import Path
from random import Random

import pytest

from tests.integrations.servers import TIMEOUT_S, append, create_server, write_project
from tests.support.rollouts import abandon_rollout
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.posix, pytest.mark.timeout(240)]

FLASK = """
from pathlib import Path

def chunks(kind):
    try:
        yield b"first"
        if kind == "broken":
            raise KeyError
        while kind == "endless":
            yield b"more" * 1000
    finally:
        Path("ended").touch()

@app.get("/stream/<kind>")
def stream(kind):
    return chunks(kind)
"""
FASTAPI = """
import asyncio
from pathlib import Path
from fastapi.responses import StreamingResponse

async def chunks(kind):
    try:
        yield b"first"
        if kind == "broken":
            raise KeyError
        if kind == "endless":
            await asyncio.Event().wait()
    finally:
        Path("ended").touch()

@app.get("/stream/{kind}")
def stream(kind: str):
    return StreamingResponse(chunks(kind))
"""
PATHS = ["/1", "/stream/whole", "/stream/broken", "/stream/endless"]


def is_answered(port, path):
    """Return whether a client gets all of a response that it wants. It leaves an endless stream after one chunk."""
    Path("ended").unlink(missing_ok=True)
    with closing(HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as client:
        client.request("GET", path)
        with client.getresponse() as response:
            assert response.status == 200
            try:
                response.read(5 if path == "/stream/endless" else None)
            except IncompleteRead:
                return False
    if path.startswith("/stream"):
        wait_until(Path("ended").exists, TIMEOUT_S)
    return True


@pytest.mark.parametrize(
    ("name", "views"), [("flask-gunicorn", FLASK), ("fastapi-uvicorn", FASTAPI)], ids=["gunicorn", "uvicorn"]
)
def test_a_stage_counts_what_the_client_has_seen(operator, tmp_path, monkeypatch, name, views):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path))  # for gunicorn's control socket
    write_project()
    with ExitStack() as stack:
        server = create_server(name, operator, stack)
        append(str(server.file), views)
        server.start()
        abandon_rollout(operator, server.service, server.values, ["canary"])

        def count_outcomes():
            tallies = server.read_tallies()
            return sum(tally.succeeded for tally in tallies), sum(tally.failed for tally in tallies)

        seen = []
        for path in Random(1).sample(PATHS, 16, counts=[4] * len(PATHS)):
            seen.append(is_answered(server.port, path))
            wait_until(lambda: count_outcomes() == (seen.count(True), seen.count(False)), TIMEOUT_S)
        assert seen.count(False) == 4
