"""The command line and the HTTP API, run in this process. No output may contain a secret without `--reveal`."""

import asyncio
import json
from typing import Any, NamedTuple
from urllib.parse import urlencode

from tars_settings.ui import create_app
from tests.model.answers.values import SECRET_PREFIX
from tests.support.command_line import Person


class Output(NamedTuple):
    exit_code: int
    records: list[Any]
    """One for each line of stdout."""
    stderr: str

    @property
    def data(self):
        """The first record, or None."""
        return self.records[0] if self.records else None


class Response(NamedTuple):
    status: int
    data: Any


class Surfaces:
    """Call `close` afterwards."""

    def __init__(self, fleet, directory):
        self.transcript = []
        """The requests and their answers, for the report of a failure."""
        self._fleet = fleet
        self._person = Person("ann", directory)
        self._app = create_app(fleet, lambda request: "ann")
        self._runner = asyncio.Runner()

    def close(self):
        self._runner.close()

    def run_for_text(self, *arguments):
        result = self._person.run(*arguments)
        self._record(" ".join(map(str, arguments)), f"exit {result.exit_code}: {result.output}")
        return result

    def run(self, *arguments):
        """Run a command with `--json`."""
        result = self.run_for_text(*arguments, "--json")
        return Output(result.exit_code, [json.loads(line) for line in result.stdout.splitlines()], result.stderr)

    def read(self, scope, key, default):
        """Return a value as a script reads it."""
        return self._fleet.get(scope, key, default)

    def get(self, route, **query):
        response = self._request("GET", route, urlencode(query), "")
        assert response.status == 200, f"GET {route} has failed"
        return response.data

    def post(self, route, **body):
        return self._request("POST", route, "", json.dumps(body))

    def _request(self, method, route, query, body):
        status, line = self._runner.run(_read_first_line(self._app, method, f"/api/{route}", query, body))
        self._record(f"{method} {route} {query}{body}", f"{status}: {line}")
        return Response(status, json.loads(line))

    def _record(self, request, answer):
        self._fleet.settle()
        self.transcript.append(f"$ {request}\n{answer.strip()}")
        assert "--reveal" in request or SECRET_PREFIX not in answer, "a secret is shown"


async def _read_first_line(app, method, path, query, body):
    """Return the status and the first line of a response. Starlette's test client would wait for a stream to end."""
    requests = asyncio.Queue()
    requests.put_nowait({"type": "http.request", "body": body.encode()})
    messages = []

    async def send(message):
        messages.append(message)
        if message.get("body", b"").strip():
            requests.put_nowait({"type": "http.disconnect"})

    headers = [(b"host", b"localhost"), (b"content-type", b"application/json")]
    connection = {"type": "http", "scheme": "http", "method": method, "root_path": "", "path": path}
    await app(connection | {"query_string": query.encode(), "headers": headers}, requests.get, send)
    start, *parts = messages
    content = b"".join(part["body"] for part in parts).decode()
    return start["status"], content.strip().splitlines()[0]
