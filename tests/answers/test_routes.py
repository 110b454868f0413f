"""routes.txt has what the page's routes answer about a small fleet, also to wrong requests and to strangers."""

from itertools import islice
from pathlib import Path

import httpx

from tests.answers.records import lay_out, replay

FILE = Path(__file__).parent / "routes.txt"
PLAIN_HEADERS = {"accept-ranges", "content-length", "content-type", "date", "etag", "last-modified", "server"}
"""Headers of each web server. The other ones protect the page."""


def describe(response: httpx.Response) -> str:
    """Return the status of an answer, and its first line of JSON. Of a file, return the headers."""
    status = f"{response.status_code} {response.headers['Content-Type']}"
    if "json" in status:
        return f"{status}\n{lay_out(next(response.iter_lines()))}"
    headers = [f"{name}: {value}" for name, value in response.headers.items() if name not in PLAIN_HEADERS]
    return "\n".join([status, *sorted(headers)])


def read_event(response: httpx.Response) -> str:
    """Return the first event of a stream."""
    event, data = islice((line for line in response.iter_lines() if line.strip(":")), 2)
    return f"{event}\n{lay_out(data.removeprefix('data: '))}"


def test_all_routes_answer_what_they_have_answered_before(address: str) -> None:
    with httpx.Client(base_url=address, timeout=60) as client:

        def ask(line: str) -> str:
            """Send a request such as `ann: POST /api/undo {"scope": "stt-worker", "epoch": 1}`."""
            user, method, path, *body = line.split(" ", 3)
            headers = {} if user == "nobody:" else {"X-User": user.removesuffix(":")}
            if method == "POST":
                return describe(client.post(path, headers=headers, content="".join(body)))
            with client.stream(method, path, headers=headers) as response:
                if body:
                    client.post("/api/push", headers=headers, content="".join(body))
                    return read_event(response)
                return describe(response)

        replay(FILE, ask)
