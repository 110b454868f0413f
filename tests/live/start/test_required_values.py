"""A value is not missing until the broker has been asked."""

import asyncio
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Self

import pytest
from pydantic import BaseModel, Field, ValidationError, ValidationInfo, field_validator, model_validator
from pydantic_settings import PydanticBaseSettingsSource

from tars_settings import Fleet, FleetSettingsSource, Settings, fetch, join
from tars_settings.connection import backoff
from tars_settings.connection.mqtt import Connection
from tars_settings.live.run import start_steps
from tars_settings.protocol.events import Received
from tests.support.fleets import BrokerFleet
from tests.support.runtimes import SetRuntime, SkippingClock, call_when_idle
from tests.support.stalling_link import StallingLink
from tests.support.waiting import wait_until

FOREVER_S = 3600
"""A wait with which the test times out."""
UNASKED = "the broker could not be asked"

Load = Callable[[type[Settings], float], Any]


class Api(Settings, service="api"):
    rate: int = 1


class Required(Api):
    token: str


class InvalidDefault(Api):
    token: str = Field(default="", min_length=1)


class DemandedByModel(Api):
    token: str = ""

    @model_validator(mode="after")
    def _require_token(self) -> Self:
        if not self.token:
            raise ValueError("no token")
        return self


class DemandedByOtherException(Api):
    token: str = ""

    def model_post_init(self, _context: object) -> None:
        if not self.token:
            raise LookupError("no token")


class DemandedByLocalValue(Api):
    token: str = ""
    needs_login: bool = False

    @field_validator("needs_login")
    @classmethod
    def _require_token(cls, needs_login: bool, info: ValidationInfo) -> bool:
        if needs_login and not info.data["token"]:
            raise ValueError("no token")
        return needs_login


@pytest.fixture(autouse=True)
def _endless_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(start_steps, "MAX_STARTUP_WAIT_S", FOREVER_S)


@pytest.fixture(params=["fetch", "join"])
def load(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Load:
    """Return the first settings of a class, given how long to wait for the broker."""

    def join_class(model: type[Settings], timeout_s: float) -> Settings:
        monkeypatch.setattr(start_steps, "MAX_STARTUP_WAIT_S", timeout_s)
        with join(model) as live:
            return live.current

    return fetch if request.param == "fetch" else join_class


def load_before_broker_starts(
    load: Load, model: type[Settings], fleet: BrokerFleet, caplog: pytest.LogCaptureFixture
) -> Any:
    """Return the first settings. The broker is down at first, so that its values cannot arrive early by chance."""
    fleet.broker.stop()
    caplog.clear()
    with ThreadPoolExecutor() as pool:
        result = pool.submit(load, model, 60)
        wait_until(lambda: "refused" in caplog.text or result.done())
        fleet.broker.start()
        return result.result()


def push(fleet: BrokerFleet, values: dict[str, Any]) -> None:
    with fleet.operator() as operator:
        operator.push("api", values, force=True)


def shown(error: pytest.ExceptionInfo[Any]) -> str:
    return "".join(traceback.format_exception(error.value))


@pytest.mark.parametrize("has_cache", [False, True])
@pytest.mark.parametrize(
    "model", [Required, InvalidDefault, DemandedByModel, DemandedByOtherException, DemandedByLocalValue]
)
def test_a_start_waits_for_a_pushed_value_that_it_needs(
    fleet: BrokerFleet,
    load: Load,
    model: type[Settings],
    has_cache: bool,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("NEEDS_LOGIN", "yes")
    if has_cache:
        push(fleet, {"rate": 2})
        fetch(Api, 30)
    push(fleet, {"token": "pushed"})
    assert load_before_broker_starts(load, model, fleet, caplog).token == "pushed"
    assert "may be stale" not in caplog.text


def test_fetch_does_not_sleep_through_its_timeout(
    fleet: BrokerFleet, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    push(fleet, {"token": "pushed"})
    for name in ("FIRST_DELAY_S", "MAX_RECONNECT_DELAY_S"):
        monkeypatch.setattr(backoff, name, FOREVER_S)
    assert load_before_broker_starts(fetch, Required, fleet, caplog).token == "pushed"


def test_a_start_waits_for_a_pushed_value_while_its_link_stalls(fleet: BrokerFleet, load: Load) -> None:
    push(fleet, {"token": "pushed"})
    link = StallingLink()
    link.stalls_at = lambda event: isinstance(event, Received) and "/api/" in event.topic
    with link.installed(fleet.broker.url), ThreadPoolExecutor() as pool:
        result = pool.submit(load, Required, 60)
        wait_until(lambda: link.held)
        link.skip_until(lambda: link.probes >= 3 or result.done())
        link.resume()
        assert result.result().token == "pushed"


def test_a_pushed_value_completes_a_local_object(
    fleet: BrokerFleet, load: Load, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Database(BaseModel):
        host: str
        user: str

    class Nested(Api):
        database: Database

    monkeypatch.setenv("DATABASE", '{"host": "local"}')
    push(fleet, {"database.user": "pushed"})
    assert load_before_broker_starts(load, Nested, fleet, caplog).database == Database(host="local", user="pushed")


def test_a_pushed_value_replaces_an_invalid_value_of_lower_precedence(
    fleet: BrokerFleet, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch, load: Load
) -> None:
    class FleetFirst(Api):
        @classmethod
        def settings_customise_sources(
            cls, settings_cls: Any, **sources: Any
        ) -> tuple[PydanticBaseSettingsSource, ...]:
            return FleetSettingsSource(settings_cls), sources["env_settings"]

    monkeypatch.setenv("RATE", "fast")
    push(fleet, {"rate": 2})
    assert load_before_broker_starts(load, FleetFirst, fleet, caplog).rate == 2


def test_async_with_waits_for_a_required_value(fleet: BrokerFleet, caplog: pytest.LogCaptureFixture) -> None:
    async def lifespan(model: type[Settings]) -> Settings:
        async with join(model) as live:
            return live.current

    push(fleet, {"token": "pushed"})
    settings = load_before_broker_starts(lambda model, _: asyncio.run(lifespan(model)), Required, fleet, caplog)
    assert settings.token == "pushed"


@pytest.mark.posix
def test_fetch_outwaits_a_slow_link_if_the_cache_lacks_a_required_value(
    fleet: BrokerFleet, set_runtime: SetRuntime
) -> None:
    class ResumesBroker(Required):
        @model_validator(mode="before")
        @classmethod
        def _resume(cls, values: Any) -> Any:
            fleet.broker.resume()  # `fetch` has given up on the connection, and tries the cached values.
            return values

    push(fleet, {"rate": 2})
    fetch(Api, 30)
    push(fleet, {"token": "pushed"})
    set_runtime(fleet.broker.url, cached_connect_wait_s=0.01)
    fleet.broker.pause()
    assert fetch(ResumesBroker, 60).token == "pushed"
    assert Required().token == "pushed", "it is cached now"


def test_a_valid_start_does_not_wait(fleet: BrokerFleet) -> None:
    fleet.broker.kill()
    with join(Api) as live:
        assert live.current.rate == 1


@pytest.mark.parametrize("line", ["RATE=fast", "LIMITS=[1, null]", "TYPO=1"])
def test_a_local_mistake_does_not_wait(fleet: BrokerFleet, load: Load, tmp_path: Path, line: str) -> None:
    class FromFile(Api, env_file=tmp_path / ".env"):
        limits: list[int] = []

    push(fleet, {"rate": 2})
    fetch(Api, 30)
    fleet.broker.kill()
    (tmp_path / ".env").write_text(line)
    with pytest.raises(ValidationError) as error:
        load(FromFile, FOREVER_S)
    assert UNASKED not in shown(error)


def test_beside_a_local_mistake_a_pushed_value_is_not_called_missing(
    fleet: BrokerFleet, load: Load, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("RATE", "fast")
    push(fleet, {"token": "pushed"})
    with pytest.raises(ValidationError) as error:
        load_before_broker_starts(load, Required, fleet, caplog)
    assert [entry["loc"] for entry in error.value.errors()] == [("rate",)]


def test_a_value_that_the_broker_lacks_is_missing(fleet: BrokerFleet, load: Load) -> None:
    with pytest.raises(ValidationError, match="tars-settings push api token=") as error:
        load(Required, FOREVER_S)
    assert UNASKED not in shown(error)
    assert shown(error).count("Field required") == 1


def test_the_error_says_that_the_broker_is_unreachable(fleet: BrokerFleet, load: Load) -> None:
    fleet.broker.kill()
    with pytest.raises(ValidationError, match="token") as error:
        load(Required, 0.2)
    assert UNASKED in shown(error)
    assert str(fleet.broker.port) in error.value.__notes__[0]


def test_the_error_says_that_the_broker_has_lost_the_fleet(fleet: BrokerFleet, set_runtime: SetRuntime) -> None:
    clock = SkippingClock()

    def skip_the_silence(connection: Connection) -> None:
        if not connection.unanswered:
            clock.skipped_s += 1

    set_runtime(fleet.broker.url, clock=clock, transport=call_when_idle(skip_the_silence))
    fleet.broker.restart(empty=True)
    with pytest.raises(ValidationError, match="token") as error, join(Required):
        pass
    assert f"{UNASKED}: the broker has no valid trust document" in shown(error)


def test_under_the_kill_switch_nothing_waits_and_the_error_names_it(
    fleet: BrokerFleet, load: Load, monkeypatch: pytest.MonkeyPatch
) -> None:
    push(fleet, {"token": "pushed"})
    monkeypatch.setenv("TARS_SETTINGS_FOLLOW", "no")
    with pytest.raises(ValidationError, match="token") as error:
        load(Required, FOREVER_S)
    assert f"{UNASKED}: TARS_SETTINGS_FOLLOW" in shown(error)


def test_without_a_fleet_the_error_mentions_no_broker(load: Load) -> None:
    with pytest.raises(ValidationError, match="token") as error:
        load(Required, FOREVER_S)
    assert UNASKED not in shown(error)


def test_a_second_class_does_not_wait_for_a_worker_that_has_caught_up(operator: Fleet) -> None:
    with join(Api) as first:
        assert first.wait_until_ready(30)
        with pytest.raises(ValidationError, match="token") as error, join(Required):
            pass
        assert UNASKED not in shown(error)
        operator.push("api", {"rate": 2, "token": "pushed"}, force=True)
        wait_until(lambda: first.current.rate == 2)
        with join(Required) as second:
            assert second.current.token == "pushed"


def test_a_second_class_does_not_trust_a_worker_that_has_lost_its_connection(
    fleet: BrokerFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(start_steps, "MAX_STARTUP_WAIT_S", 0.2)
    with join(Api) as first:
        assert first.wait_until_ready(30)
        fleet.broker.kill()
        wait_until(lambda: first.status.state == "offline")
        with pytest.raises(ValidationError, match="token") as error, join(Required):
            pass
    assert UNASKED in shown(error)


def test_closing_ends_the_wait(fleet: BrokerFleet, caplog: pytest.LogCaptureFixture) -> None:
    validations = []

    class Counted(Required):
        @model_validator(mode="before")
        @classmethod
        def _count(cls, values: Any) -> Any:
            validations.append(values)
            return values

    fleet.broker.kill()
    live = join(Counted)
    with ThreadPoolExecutor() as pool:
        start = pool.submit(live.start)
        wait_until(lambda: validations)
        live.close()
        assert isinstance(start.exception(), ValidationError)
