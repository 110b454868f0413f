"""An event stream lasts as long as its server."""

import socket

import httpx

from tars_settings.ui import create_app
from tests.support.web import serve_app


def test_closing_an_unconnected_socket_of_the_application_ends_no_stream(tars_fleet) -> None:
    with (
        socket.socket() as unconnected,
        serve_app(create_app(tars_fleet, lambda _: "ann")) as address,
        httpx.stream("GET", f"{address}/api/events", timeout=60) as events,
    ):
        lines = events.iter_lines()
        for rate in range(3):
            tars_fleet.push("app", {"rate": rate})
            assert "event: push" in lines
            unconnected.close()
