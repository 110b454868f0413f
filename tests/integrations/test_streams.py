"""Responses that fail after their status: which of them count as failures, and that the server gets each unchanged."""

import asyncio
import operator
import pickle
import runpy
from contextlib import suppress
from copy import copy, deepcopy
from io import BytesIO
from types import SimpleNamespace
from wsgiref.util import FileWrapper

import gevent
import pytest
from django.http import StreamingHttpResponse
from fastapi import FastAPI
from fastapi.responses import StreamingResponse
from fastapi.testclient import TestClient
from werkzeug.wsgi import ClosingIterator

from tars_settings import Settings, Tally
from tars_settings.integrations import asgi, wsgi
from tests.docs.reader import DOCS, read_blocks
from tests.support.rollouts import abandon_rollout


class Api(Settings, service="api"):
    rate: int = 1


@pytest.fixture
def canary(tars_fleet):
    live = tars_fleet.join(Api, groups=["canary"])
    abandon_rollout(tars_fleet, "api", {"rate": 2}, ["canary"])
    return live


def read_tally(fleet, subject="requests"):
    (answer,) = fleet.ask(fleet.workers()).values()
    (work,) = [work for work in answer.work if work.subject == subject]
    (tally,) = work.rollouts.values()
    return tally


def open_wsgi_stream(live, error):
    """Start a stream that will raise after its first chunk, and return a function that reads it."""

    def chunks():
        yield b"first"
        raise error

    def app(_, respond):
        respond("200 OK", [])
        return chunks()

    body = wsgi.SettingsMiddleware(app, live)({}, lambda *_: None)

    def read():
        with pytest.raises(type(error)):
            list(body)

    return read


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (KeyError(), Tally(failed=1)),
        (SystemExit(), Tally(failed=1)),
        (gevent.Timeout(), Tally(failed=1)),
        (KeyboardInterrupt(), Tally(succeeded=1)),
        (gevent.GreenletExit(), Tally(succeeded=1)),
    ],
)
def test_a_wsgi_stream_is_a_success_until_it_fails(tars_fleet, canary, error, expected):
    read = open_wsgi_stream(canary, error)
    assert read_tally(tars_fleet) == Tally(succeeded=1)
    read()
    assert read_tally(tars_fleet) == expected


@pytest.mark.parametrize(("stream_count", "expected"), [(15, 1), (200, 0)])
def test_broken_streams_are_a_problem_only_by_their_share(tars_fleet, wait, stream_count, expected):
    live = tars_fleet.join(Api)
    streams = [open_wsgi_stream(live, KeyError()) for _ in range(stream_count)]
    for read in streams[:15]:
        read()
        problems = wait(1)
    assert len(problems) == expected


@pytest.mark.parametrize(
    ("status", "headers", "server_errors", "expected"),
    [
        pytest.param(200, [], {}, Tally(failed=1), id="broken stream"),
        pytest.param(200, [(b"Content-Length", b"5")], {}, Tally(succeeded=1), id="background task"),
        pytest.param(200, iter([(b"content-length", b"5")]), {}, Tally(succeeded=1), id="iterator headers"),
        pytest.param(200, [(b"content-length", b"9")], {}, Tally(failed=1), id="short body"),
        pytest.param(
            200, [(b"content-length", b"9")], {"http.response.body": RuntimeError}, Tally(failed=1), id="refused body"
        ),
        pytest.param(204, [], {}, Tally(succeeded=1), id="background task without a body"),
        pytest.param(204, [], {"http.response.start": RuntimeError}, Tally(failed=1), id="refused header"),
        pytest.param(413, [], {"http.response.start": RuntimeError}, Tally(succeeded=1), id="limit on uploads"),
        pytest.param(200, [], {"http.response.start": OSError}, Tally(succeeded=1), id="client has left"),
        pytest.param(200, [], {"http.response.body": RuntimeError}, Tally(succeeded=1), id="client leaves later"),
    ],
)
def test_an_exception_after_the_status_fails_only_an_incomplete_or_refused_response(
    tars_fleet, canary, status, headers, server_errors, expected
):
    async def app(_scope, _receive, send):
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": b"hello"})
        raise KeyError

    async def send(message):
        if error := server_errors.get(message["type"]):
            raise error

    with suppress(KeyError, RuntimeError, OSError):
        asyncio.run(asgi.SettingsMiddleware(app, canary)({"type": "http"}, None, send))
    assert read_tally(tars_fleet) == expected


BROKEN_RESPONSES = [(200, None), (200, "9"), (200, "many"), (206, "9"), (206, None), (404, None)]


@pytest.mark.parametrize("make_headers", [list, iter])
@pytest.mark.parametrize(("status", "length"), BROKEN_RESPONSES)
def test_any_asgi_response_fails_before_its_last_chunk(tars_fleet, canary, status, length, make_headers):
    headers = [(b"content-length", length.encode())] if length else []
    sent = asyncio.Queue()

    async def app(_scope, _receive, send):
        await send({"type": "http.response.start", "status": status, "headers": make_headers(headers)})
        await send({"type": "http.response.body", "body": b"first", "more_body": True})
        raise OSError

    with pytest.raises(OSError):  # noqa: PT011
        asyncio.run(asgi.SettingsMiddleware(app, canary)({"type": "http"}, None, sent.put))
    assert list(sent.get_nowait()["headers"]) == headers
    assert read_tally(tars_fleet) == Tally(failed=1)


@pytest.mark.parametrize(
    ("method", "before", "after"),
    [
        ("HEAD", [], [{"type": "http.response.body"}]),
        ("GET", [], [{"type": "http.response.pathsend", "path": "model.bin"}]),
        ("GET", [{"type": "http.response.early_hint"}], [{"type": "http.response.body", "body": b"hello"}]),
    ],
    ids=["head", "file", "early hint"],
)
def test_a_background_task_does_not_fail_a_complete_response(tars_fleet, canary, method, before, after):
    start = {"type": "http.response.start", "status": 200, "headers": [(b"content-length", b"5")]}

    async def app(_scope, _receive, send):
        for message in (*before, start, *after):
            await send(message)
        raise KeyError

    with pytest.raises(KeyError):
        asyncio.run(asgi.SettingsMiddleware(app, canary)({"type": "http", "method": method}, None, asyncio.Queue().put))
    assert read_tally(tars_fleet) == Tally(succeeded=1)


@pytest.mark.parametrize(
    ("status", "length", "expected"),
    [*[(*response, Tally(failed=1)) for response in BROKEN_RESPONSES], (200, "5", Tally(succeeded=1))],
)
def test_any_wsgi_response_fails_until_its_body_is_complete(tars_fleet, canary, status, length, expected):
    def chunks():
        yield b"first"
        raise KeyError

    def app(_, respond):
        respond(f"{status} Status", [("Content-Length", length)] if length else [])
        return chunks()

    with pytest.raises(KeyError):
        list(wsgi.SettingsMiddleware(app, canary)({}, lambda *_: None))
    assert read_tally(tars_fleet) == expected


def test_an_asgi_stream_that_raises_after_its_client_has_left_is_a_success(tars_fleet, canary):
    async def app(_scope, receive, send):
        await send({"type": "http.response.start", "status": 200})
        assert read_tally(tars_fleet) == Tally(succeeded=1), "an idle stream is evidence too"
        await receive()
        raise KeyError

    async def receive():
        return {"type": "http.disconnect"}

    with pytest.raises(KeyError):
        asyncio.run(asgi.SettingsMiddleware(app, canary)({"type": "http"}, receive, asyncio.Queue().put))
    assert read_tally(tars_fleet) == Tally(succeeded=1)


@pytest.mark.parametrize("options", [{}, {"status_code": 206}, {"headers": {"Content-Length": "9"}}], ids=str)
def test_a_stream_fails_although_an_inner_middleware_has_completed_it(tars_fleet, canary, options):
    async def reply():
        yield "hello"
        raise KeyError

    async def pass_on(request, call_next):
        return await call_next(request)

    app = FastAPI()
    app.get("/")(lambda: StreamingResponse(reply(), **options))
    app.middleware("http")(pass_on)
    app.add_middleware(asgi.SettingsMiddleware, live=canary)
    with pytest.raises(KeyError):
        TestClient(app).get("/")
    assert read_tally(tars_fleet) == Tally(failed=1)


@pytest.mark.parametrize("has_sent_status", [False, True])
def test_a_wsgi_application_that_is_a_generator_can_fail(tars_fleet, canary, has_sent_status):
    def app(_, respond):
        if has_sent_status:
            respond("200 OK", [])
            yield b"first"
        raise KeyError

    with pytest.raises(KeyError):
        list(wsgi.SettingsMiddleware(app, canary)({}, lambda *_: None))
    assert read_tally(tars_fleet) == Tally(failed=1)


def test_a_wsgi_request_fails_if_the_server_refuses_a_header(tars_fleet, canary):
    def refuse(*_):
        raise ValueError

    with pytest.raises(ValueError):  # noqa: PT011
        wsgi.SettingsMiddleware(lambda _, respond: respond("200 OK", [("X-Model", "a\n")]), canary)({}, refuse)
    assert read_tally(tars_fleet) == Tally(failed=1)


@pytest.mark.parametrize(("error", "expected"), [(gevent.Timeout, Tally(failed=1)), (gevent.GreenletExit, Tally())])
def test_a_timeout_of_gevent_fails_a_request_but_recycling_does_not(tars_fleet, canary, error, expected):
    def app(*_):
        raise error

    with pytest.raises(error):
        wsgi.SettingsMiddleware(app, canary)({}, None)
    assert read_tally(tars_fleet) == expected


class Response(SimpleNamespace):
    """A body with attributes, like Django's responses."""

    def __iter__(self):
        return iter([b"hello"])


def pass_through(live, body):
    def app(_, respond):
        respond("200 OK", [])
        return body

    return wsgi.SettingsMiddleware(app, live)({"wsgi.file_wrapper": FileWrapper}, lambda *_: None)


@pytest.mark.parametrize(
    "body",
    [
        pytest.param([b"hello"], id="list"),
        pytest.param(FileWrapper(BytesIO()), id="wrapped file"),
        pytest.param(BytesIO(), id="file"),
        pytest.param(Response(streaming=False), id="Django's response"),
    ],
)
def test_a_file_or_a_complete_body_is_not_wrapped(canary, body):
    assert pass_through(canary, body) is body


def test_a_wrapped_stream_keeps_its_chunks_and_attributes_and_is_closed_once(canary):
    closed = []
    stream = pass_through(canary, Response(status_code=200, close=lambda: closed.append(True)))
    assert (list(stream), stream.status_code, closed) == ([b"hello"], 200, [])
    stream.close()
    assert closed == [True]


def test_an_outer_middleware_closes_a_stream_through_yield_from(canary):
    closed = []

    def outer():
        yield from pass_through(canary, ClosingIterator([b"a", b"b"], lambda: closed.append(True)))

    body = outer()
    assert next(body) == b"a"
    body.close()
    assert closed == [True]


@pytest.mark.parametrize("is_lazy", [False, True], ids=["in iter", "in next"])
def test_a_body_that_is_no_iterator_can_fail(tars_fleet, canary, is_lazy):
    class Body:
        def __iter__(self):
            chunks = ({}[name] for name in ["model"])
            return chunks if is_lazy else iter(list(chunks))

    with pytest.raises(KeyError):
        list(pass_through(canary, Body()))
    assert read_tally(tars_fleet) == Tally(failed=1)


def test_an_outer_middleware_can_change_a_stream_and_read_it_twice(canary):
    response = Response()
    stream = pass_through(canary, response)
    stream.streaming_content = "transformed"
    assert response.streaming_content == "transformed"
    assert [list(stream), list(copy(stream))] == [[b"hello"]] * 2


@pytest.fixture
def django_stream(monkeypatch):
    """Return a function that makes a streaming response, without configuring Django for later tests."""
    monkeypatch.setattr("django.http.response.settings", SimpleNamespace(DEFAULT_CHARSET="utf-8"))
    return lambda: StreamingHttpResponse([b"a", b"b"], headers={"X-Model": "tiny"})


@pytest.mark.parametrize(
    "use",
    [
        pytest.param(lambda response: response["x-model"], id="read a header"),
        pytest.param(lambda response: "X-Model" in response, id="find a header"),
        pytest.param(lambda response: "X-Other" in response, id="miss a header"),
        pytest.param(lambda response: operator.setitem(response, "X-Model", "base"), id="set a header"),
        pytest.param(lambda response: operator.delitem(response, "X-Model"), id="delete a header"),
        pytest.param(lambda response: delattr(response, "cookies"), id="delete an attribute"),
        pytest.param(lambda response: isinstance(response, StreamingHttpResponse), id="isinstance"),
        pytest.param(repr, id="repr"),
        pytest.param(lambda response: setattr(copy(response), "status_code", 404), id="change a copy"),
        pytest.param(lambda response: list(deepcopy(response)), id="deepcopy"),
        pytest.param(lambda response: list(pickle.loads(pickle.dumps(response))), id="pickle"),
    ],
)
def test_an_outer_middleware_can_use_a_wrapped_stream_like_djangos_own(canary, django_stream, use):
    def observe(response):
        return use(response), dict(response.headers), response.status_code, hasattr(response, "cookies"), list(response)

    wrapped = pass_through(canary, django_stream())
    assert type(wrapped) is not StreamingHttpResponse
    assert observe(wrapped) == observe(django_stream())


def test_a_generators_chunks_can_be_read_with_next_and_then_in_a_loop(canary):
    stream = pass_through(canary, (chunk for chunk in [b"a", b"b", b"c"]))
    assert iter(stream) is stream
    assert (next(stream), next(stream), list(stream), next(stream, None)) == (b"a", b"b", [b"c"], None)


def test_a_stream_with_headers_by_keyword_fails_in_next(tars_fleet, canary):
    def app(_, respond):
        respond("200 OK", headers=[])
        return ({}[name] for name in ["model"])

    with pytest.raises(KeyError):
        next(wsgi.SettingsMiddleware(app, canary)({}, lambda *_, **__: None))
    assert read_tally(tars_fleet) == Tally(failed=1)


def test_headers_reach_the_server_as_the_application_has_passed_them(canary):
    def app(_, respond):
        respond("200 OK", iter([("Set-Cookie", "a")]))
        respond("200 OK", response_headers=[("Set-Cookie", "b")])
        return []

    sent = []
    wsgi.SettingsMiddleware(app, canary)({}, lambda _, response_headers: sent.append(response_headers))
    assert [list(headers) for headers in sent] == [[("Set-Cookie", "a")], [("Set-Cookie", "b")]]


@pytest.mark.parametrize(
    ("ending", "expected"),
    [("complete", Tally(succeeded=1)), ("error event", Tally(failed=1)), ("client leaves", Tally(cancelled=1))],
)
def test_the_guides_stream_counts_its_error_event(tars_fleet, canary, tmp_path, ending, expected):
    (block,) = [block for block in read_blocks(DOCS / "change/rollouts.rst") if block.caption == "events.py"]
    (tmp_path / "events.py").write_text(block.text)
    stream_reply = runpy.run_path(str(tmp_path / "events.py"))["stream_reply"]

    async def words():
        yield "hello"
        if ending == "error event":
            raise ConnectionError

    async def read():
        stream = stream_reply(canary, words())
        assert await anext(stream) == "data: hello\n\n"
        if ending == "client leaves":
            await stream.aclose()
        return [event async for event in stream]

    assert len(asyncio.run(read())) == (ending == "error event")
    assert read_tally(tars_fleet, "replies") == expected
