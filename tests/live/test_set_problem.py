"""`set_problem` does not wait for a push, and still masks the secrets that the push brings."""

import threading
from concurrent.futures import ThreadPoolExecutor

from pydantic import SecretStr, field_validator

from tars_settings import Live, Settings
from tars_settings.mask import MASK
from tars_settings.testing import InMemoryFleet


def test_it_returns_while_a_push_is_being_validated(tars_fleet: InMemoryFleet) -> None:
    is_validating, may_return = threading.Event(), threading.Event()

    class Api(Settings, service="api"):
        rate: int = 1

        @field_validator("rate")
        @classmethod
        def hold_push(cls, rate):
            if rate == 7:
                is_validating.set()
                may_return.wait()
            return rate

    live = tars_fleet.join(Api)
    with ThreadPoolExecutor() as pool:
        try:
            push = pool.submit(tars_fleet.push, "api", {"rate": 7}, force=True)
            assert is_validating.wait(30)
            pool.submit(live.set_problem, "microphone", "unplugged").result(30)
        finally:
            may_return.set()
        assert push.result().applied
    assert (live.current.rate, live.status.problems) == (7, ("microphone: unplugged",))


def test_a_secret_that_is_quoted_as_soon_as_it_is_readable_is_masked(tars_fleet: InMemoryFleet) -> None:
    class Api(Settings, service="api"):
        token: SecretStr = SecretStr("")

    class Hasty(Live[Api]):
        def __setattr__(self, name, value):
            super().__setattr__(name, value)
            if isinstance(value, Api) and value.token:
                self.set_problem("login", f"no access with {value.token.get_secret_value()}")

    with Hasty(Api):
        tars_fleet.push("api", {"token": "open-sesame"}, force=True)
        tars_fleet.settle()
        assert tars_fleet.workers("api")[0].status.problems == (f"login: no access with {MASK}",)
