"""Which values a worker rejects when pushes to several scopes conflict."""

import pytest
from pydantic import BaseModel, Field, model_validator

from tars_settings import Settings
from tars_settings.protocol.merge import Assignment
from tars_settings.settings.model import read_local_values
from tars_settings.settings.validation.resolution import resolve

SERVICE, GROUP = "app", "app@group"
UNSET = object()


class PoolSettings(Settings, service="app"):
    rate: int = Field(default=1, le=500)
    low: int = 1
    high: int = 100

    @model_validator(mode="after")
    def _check(self):
        if self.low > self.high:
            raise ValueError("low is above high")
        return self


class Pool(BaseModel):
    size: int = Field(default=1, le=500)


class NestedSettings(Settings, service="app"):
    pool: Pool = Pool()


def push(scope, undoes=0, ttl=0, **values):
    return scope, values, f"take back push {undoes}" if undoes else "", ttl


def assignments_at(steps, now):
    """Step N happens at the time 10 * N, and is revision N."""
    result = [
        Assignment(scope, key, None if value is UNSET else value, n, "w", "w", 10 * n, "", reason, ttl, value is UNSET,
                   is_ended=ttl == 1 or 0 < ttl <= now - 10 * n)
        for n, (scope, values, reason, ttl) in enumerate(steps, 1)
        for key, value in values.items()
        if 10 * n <= now
    ]  # fmt: skip
    return sorted(result, key=lambda assignment: assignment.scope)


CASES = {
    "an unset override stays gone": (
        [push(SERVICE, rate=300), push(GROUP, rate=8), push(GROUP, rate=UNSET), push(SERVICE, rate=600)],
        {"rate": 300},
        [4],
    ),
    "an aborted canary stays gone": (
        [push(SERVICE, rate=300), push(GROUP, ttl=999, rate=7), push(GROUP, 2, 1, rate=7), push(SERVICE, rate=600)],
        {"rate": 300},
        [4],
    ),
    "a rolled-back override stays gone across fields": (
        [push(GROUP, high=500, rate=5), push(GROUP, 1, high=UNSET, rate=UNSET), push(SERVICE, low=200)],
        {},
        [3],
    ),
    "the newer push loses in a weaker scope": ([push(GROUP, high=10), push(SERVICE, low=20)], {"high": 10}, [2]),
    "an unset that a later push depends on loses": (
        [push(GROUP, high=500), push(SERVICE, low=200), push(GROUP, high=UNSET)],
        {"low": 200, "high": 500},
        [3],
    ),
    "an unset exposes an invalid value that the override hid": (
        [push(SERVICE, rate=300), push(GROUP, rate=8), push(SERVICE, rate=600), push(GROUP, rate=UNSET)],
        {"rate": 300},
        [3],
    ),
    "a rollback rejects again what its push had made valid": (
        [push(SERVICE, low=200), push(GROUP, high=500), push(GROUP, 2, high=UNSET)],
        {},
        [1],
    ),
    "a rollback to a rejected value restores the value that was in use": (
        [push(SERVICE, rate=300), push(SERVICE, rate=600), push(SERVICE, rate=200), push(SERVICE, 3, rate=600)],
        {"rate": 300},
        [2, 4],
    ),
    "a value stays gone although its rollback was rejected": (
        [
            *(push(GROUP, rate=600), push(GROUP, rate=7), push(SERVICE, rate=2), push(GROUP, 2, rate=600)),
            *(push(SERVICE, rate=700), push(SERVICE, rate=3), push(SERVICE, 6, rate=700)),
        ],
        {"rate": 2},
        [1, 4, 5, 7],
    ),
    "an expiry does not revive an unset value": (
        [push(SERVICE, high=500), push(SERVICE, low=200), push(GROUP, ttl=15, high=600), push(SERVICE, high=UNSET)],
        {},
        [2],
    ),
}


@pytest.mark.parametrize(("steps", "changed", "rejected"), CASES.values(), ids=CASES)
def test_running_and_restarted_workers_resolve_a_conflict(steps, changed, rejected):
    local, running = read_local_values(PoolSettings), None
    for now in range(10, 10 * len(steps) + 20, 10):
        running = resolve(PoolSettings, local, assignments_at(steps, now), running)
    for resolution in (running, resolve(PoolSettings, local, assignments_at(steps, now))):
        assert resolution.settings.model_dump(exclude_defaults=True) == changed
        assert sorted(refusal.epoch for refusal in resolution.refused) == rejected


def test_a_part_that_was_unset_from_an_object_stays_gone():
    steps = [
        push(GROUP, pool={"size": 7}),
        push(GROUP, **{"pool.size": 8}),
        push(SERVICE, pool={"size": 600}),
        push(GROUP, **{"pool.size": UNSET}),
    ]
    resolution = resolve(NestedSettings, read_local_values(NestedSettings), assignments_at(steps, 99))
    assert (resolution.settings.pool.size, [refusal.epoch for refusal in resolution.refused]) == (1, [3])
