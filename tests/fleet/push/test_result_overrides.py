"""A push reports where a value with higher precedence overrides it."""

from collections.abc import Callable
from typing import Any

import pytest

from tests.support.command_line import Person

pytestmark = pytest.mark.in_memory

Join = Callable[..., Any]


def test_a_worker_that_keeps_its_own_value_is_named(ann: Person, join: Join) -> None:
    join("kitchen", STT_SILENCE_S="3")
    result = ann.read("push", "stt-worker", "silence_s=2")
    assert [(hidden["worker"], hidden["key"]) for hidden in result["hidden"]] == [("stt-worker@kitchen", "silence_s")]
    assert result["applied"] == []


def test_a_scope_that_keeps_its_own_value_is_named(ann: Person, join: Join) -> None:
    kitchen = join("kitchen")
    ann.type("push", "stt-worker@kitchen", "vad_threshold=0.6")
    text = ann.type("push", "stt-worker", "vad_threshold=0.7")
    assert "0 of 1 worker applied it" in text
    assert "stt-worker@kitchen keeps 0.6" in text
    kitchen.close()
    text = ann.type("push", "stt-worker", "vad_threshold=0.75")
    assert "stt-worker@kitchen has an override for it, which stays in effect" in text
    assert "has an override" not in ann.type("push", "stt-worker@kitchen", "vad_threshold=0.8")
    ann.type("unset", "stt-worker@kitchen", "vad_threshold")
    assert "has an override" not in ann.type("push", "stt-worker", "vad_threshold=0.9")
