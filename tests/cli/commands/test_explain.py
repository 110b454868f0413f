"""`explain`: when a value expires."""

import re

import pytest

pytestmark = pytest.mark.in_memory


@pytest.mark.parametrize(
    "arguments", [("stt-worker", "vad_threshold"), ("stt-worker@kitchen", "vad_threshold"), ("stt-worker@kitchen",)]
)
def test_only_a_temporary_value_shows_when_it_expires(ann, join, arguments):
    join("kitchen")
    ann.type("push", "stt-worker", "vad_threshold=0.7", "--for", "30m")
    assert re.search(r"vad_threshold in stt-worker expires in (30|29)m", ann.type("explain", *arguments))
    ann.type("push", "stt-worker", "vad_threshold=0.6")
    assert "expires" not in ann.type("explain", *arguments)


def test_a_temporary_unset_shows_when_it_expires_but_not_for_another_key(ann, join):
    join("kitchen")
    ann.type("push", "stt-worker", "vad_threshold=0.7")
    ann.type("unset", "stt-worker", "vad_threshold", "--for", "30m")
    expiry = r"temporary unset of vad_threshold in stt-worker expires in (30|29)m"
    assert re.search(expiry, ann.type("explain", "stt-worker", "vad_threshold"))
    assert "expires" not in ann.type("explain", "stt-worker", "silence_s")
