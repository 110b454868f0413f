"""Showing a change to a dict is linear in the dict's entries."""

import asyncio
import json
from contextlib import ExitStack, closing
from functools import partial

import pytest
from pydantic import BaseModel

from tars_settings import Settings
from tars_settings.testing import InMemoryFleet
from tests.growth.lines import assert_linear
from tests.model.answers.surfaces import Surfaces


@pytest.fixture(autouse=True)
def serve_on_new_threads(monkeypatch):
    """Only new threads are counted. AnyIO reuses those of earlier event loops, and asyncio does not."""
    monkeypatch.setattr("anyio.to_thread.run_sync", asyncio.to_thread)


class Tenant(BaseModel):
    rate: int = 1


def define(defaults):
    class Billing(BaseModel):
        tenants: dict[str, Tenant] = defaults

    class App(Settings, service="app"):
        tenants: dict[str, Tenant] = defaults
        billing: Billing = Billing()

    return App


def tenants(count, rate):
    """Return a dict in which every other entry has this rate."""
    return {f"t{number}": {"rate": 1 if number % 2 else rate} for number in range(count)}


def history(surfaces, key, value):
    assert "t0" in surfaces.run_for_text("history", "app").stdout


def dry_run(surfaces, key, value):
    assert "t0" in surfaces.run_for_text("push", "app", f"{key}:={json.dumps(value)}", "--dry-run").stdout


def web_preview(surfaces, key, value):
    assert surfaces.post("preview", scope="app", values={key: value}).data["diff"]


def recent_changes(surfaces, key, value):
    assert "t0" in str(surfaces.get("state", scope="_overview"))


@pytest.mark.parametrize("show", [history, dry_run, web_preview, recent_changes])
@pytest.mark.parametrize("key", ["tenants", "billing.tenants"])
@pytest.mark.parametrize("is_whole", [True, False], ids=["whole", "entries"])
def test_a_diff_is_linear_in_the_entries(show, key, is_whole, tmp_path):
    def prepare(count):
        stack.close()
        fleet = stack.enter_context(InMemoryFleet())
        fleet.join(define({f"t{number}": Tenant() for number in range(count // 2)}))
        for rate in (2, 3):
            value = tenants(count, rate)
            entries = {f"{key}.{name}": entry for name, entry in value.items()}
            fleet.push("app", {key: value} if is_whole else entries)
        surfaces = stack.enter_context(closing(Surfaces(fleet, tmp_path)))
        return partial(show, surfaces, key, tenants(count, 4))

    with ExitStack() as stack:
        assert_linear(prepare, 20)
