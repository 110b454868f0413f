"""Reads, previews and results where the workers of a scope hold different values."""

from collections.abc import Sequence
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from pydantic import AliasChoices, BaseModel, Field, SecretStr, create_model, field_validator

from tars_settings import Live, LocalKeys, Settings, Status
from tars_settings.limits import MAX_STATUS_ITEMS
from tars_settings.testing import InMemoryFleet
from tars_settings.ui.responses import describe_result
from tars_settings.ui.views.page_state import describe_page
from tests.fleet.members import report
from tests.support.command_line import Person


class Audio(BaseModel):
    gain: int = 1


class RenamedAudio(BaseModel):
    volume: int = Field(1, validation_alias=AliasChoices("volume", "gain"))


class Old(Settings, service="api", env_prefix="API_"):
    rate: int = Field(100, le=500)
    burst: int = 5
    port: int = Field(8080, json_schema_extra={"restart": True})
    wait: timedelta = timedelta(seconds=5)
    limits: dict[str, int] = {}
    audio: Audio = Audio()


class New(Settings, service="api", env_prefix="API_"):
    rate: int = 250
    peak: int = Field(5, le=50, validation_alias=AliasChoices("peak", "burst"))
    retries: int = 3
    quotas: dict[str, int] = Field({}, validation_alias=AliasChoices("quotas", "limits"))
    sound: RenamedAudio = Field(RenamedAudio(), validation_alias=AliasChoices("sound", "audio"))


class Small(Old, service="api"):
    @field_validator("rate")
    @classmethod
    def fits(cls, value: int) -> int:
        if value > 200:
            raise ValueError("too little memory")
        return value


class Web(Settings, service="web"):
    colour: str = "red"


class Tls(BaseModel):
    host: str = "localhost"
    verify: bool = True


class Proxy(Settings, service="proxy"):
    tls: Tls | None = None


@pytest.fixture
def ann(tars_fleet: InMemoryFleet, tmp_path: Path) -> Person:
    return Person("ann", tmp_path)


@pytest.fixture
def start(tars_fleet: InMemoryFleet) -> Any:
    def start(model: type[Settings], name: str, groups: Sequence[str] = ()) -> Live[Any]:
        return tars_fleet.join(model, instance=name, groups=groups)

    return start


def rows(ann: Person, scope: str) -> dict[str, Any]:
    return {row["key"]: row for row in ann.read("list", scope)}


def outliers(ann: Person, scope: str, key: str) -> list[tuple[str, list[str], list[str]]]:
    return [(it["reason"], it["workers"], it["sources"]) for it in rows(ann, scope)[key]["outliers"]]


def chips(fleet: InMemoryFleet, scope: str, key: str) -> list[tuple[str, str | None, tuple[str, ...]]]:
    row = describe_page(fleet, scope).rows.get(key)
    return [(chip.kind, chip.text, chip.names) for chip in row.chips] if row else []


def test_a_group_names_a_weaker_group_only_while_its_value_applies(ann, start, tars_fleet) -> None:
    worker = start(Old, "a", ["berlin", "canary"])
    tars_fleet.push("api@berlin", {"rate": 50})
    assert worker.current.rate == 50
    assert ann.type("get", "api@canary", "rate") == "100\nThe default is overridden for api@berlin.\n"
    assert outliers(ann, "api@canary", "rate") == [("override", ["api@a"], ["api@berlin"])]
    assert chips(tars_fleet, "api@canary", "rate") == [("override", "50", ("api@berlin",))]
    tars_fleet.push("api@canary", {"rate": 70})
    assert ann.type("get", "api@canary", "rate") == f"{worker.current.rate}\n"
    assert "berlin" not in ann.type("list", "api@canary")


def test_an_override_that_creates_a_model_is_named_for_its_other_fields(ann, start, tars_fleet) -> None:
    plain, overridden = start(Proxy, "a"), start(Proxy, "b", ["berlin"])
    tars_fleet.push("proxy@berlin", {"tls.host": "proxy.example"})
    assert (plain.current.tls, overridden.current.tls.verify) == (None, True)
    assert outliers(ann, "proxy", "tls.verify") == [("override", ["proxy@b"], ["proxy@berlin"])]
    assert "overridden for proxy@berlin" in ann.type("get", "proxy", "tls.verify")
    assert "changed by proxy@berlin" in ann.type("list", "proxy", "verify")


def test_a_scope_has_the_default_of_most_of_its_workers_and_names_the_rest(ann, start, tars_fleet) -> None:
    start(New, "c", ["new"]), start(Old, "a", ["old"]), start(Old, "b", ["old"])
    assert ann.type("get", "api", "rate") == "100\nrate has another default on api@c.\n"
    assert (ann.type("get", "api@old", "rate"), ann.type("get", "api@new", "rate")) == ("100\n", "250\n")
    assert chips(tars_fleet, "api", "rate") == [("default", "250", ("api@c",))]
    start(New, "d"), start(New, "e")
    assert ann.type("get", "api", "rate") == "250\nrate has another default on api@a, api@b.\n"


def test_a_preview_names_the_workers_that_return_to_another_default(ann, start, tars_fleet) -> None:
    old, _, new = start(Old, "a"), start(Old, "b"), start(New, "c")
    tars_fleet.push("api", {"rate": 8})
    preview = ann.read("unset", "api", "rate", "--dry-run")
    ann.type("unset", "api", "rate")
    assert preview["differences"][0]["new"] == old.current.rate
    caveats = [(it["kind"], it["workers"], it["value"]) for it in preview["impact"]["caveats"]]
    assert caveats == [("other_new", ["api@c"], new.current.rate)]


def test_a_worker_lists_only_its_own_settings(ann, start, tars_fleet) -> None:
    start(Old, "a"), start(New, "b")
    tars_fleet.push("api", {"retries": 4})
    assert list(rows(ann, "api@a")) == ["rate", "burst", "port", "wait", "limits", "audio.gain"]
    assert outliers(ann, "api", "retries") == [("undefined", ["api@a"], [])]
    assert "burst is named peak on api@b, where its value may differ." in ann.type("get", "api", "burst")


@pytest.mark.parametrize(
    "values",
    [{"burst": 7, "limits.read": 2, "audio.gain": 3}, {"burst": 7, "limits": {"read": 2}, "audio": {"gain": 3}}],
)
def test_a_value_under_an_old_name_is_shown_under_the_new_one(ann, start, tars_fleet, values) -> None:
    start(Old, "a")
    tars_fleet.push("api", values)
    held = start(New, "b", ["new"]).current
    assert (held.peak, held.quotas, held.sound.volume) == (7, {"read": 2}, 3)
    for scope in ("api", "api@new"):
        shown = {key: row["value"] for key, row in rows(ann, scope).items()}
        assert (shown["peak"], shown["quotas"], shown["sound.volume"]) == (7, {"read": 2}, 3)
        assert [push["value"] for push in ann.read("explain", scope, "peak")["set_by"]] == [7]


def test_a_rejection_under_an_old_name_is_shown_under_the_new_one(ann, start, tars_fleet) -> None:
    tars_fleet.push("api", {"burst": 70})
    assert start(New, "a").current.peak == 5
    assert [note["worker"] for note in ann.read("explain", "api", "peak")["workers"]] == ["api@a"]
    assert ("rejected", "5", ("api@a",)) in chips(tars_fleet, "api", "peak")


def test_a_removed_override_is_not_shown(ann, start, tars_fleet) -> None:
    worker = start(Old, "a", ["berlin"])
    tars_fleet.push("api@berlin", {"rate": 432, "limits": {"read": 7654, "write": 1}})
    tars_fleet.push("api@berlin", unset=["rate"], for_s=600)
    tars_fleet.push("api@berlin", unset=["limits.read"])
    assert (worker.current.rate, worker.current.limits) == (100, {"write": 1})
    assert ann.type("get", "api", "rate") == "100\n"
    assert ann.read("explain", "api", "rate")["set_by"] == []
    assert [push["value"] for push in ann.read("explain", "api", "limits")["set_by"]] == [{"write": 1}]
    assert [(it.key, it.value) for it in tars_fleet.overrides("api")] == [("limits", {"write": 1})]


def test_every_read_mentions_a_pending_restart(ann, start, tars_fleet) -> None:
    start(Old, "a")
    tars_fleet.push("api", {"port": 9090})
    for scope in ("api", "api@a"):
        assert "is fully used after a restart of api@a" in ann.type("get", scope, "port")
        assert "needs a restart to use port fully" in ann.type("explain", scope, "port")
        assert "restart pending on api@a" in ann.type("list", scope)
    for number in range(20):
        report(tars_fleet, f"host-{number}", tars_fleet.workers()[0].status)
    assert "Restart pending for port on all 21 workers" in ann.type("status", "api")


def test_a_worker_explains_its_rejection(ann, start, tars_fleet) -> None:
    start(Small, "a")
    tars_fleet.push("api", {"rate": 400}, force=True)
    assert "too little memory" in ann.type("explain", "api@a", "rate")
    assert "too little memory" in ann.type("explain", "api@a")


def test_no_value_counts_as_held_if_a_worker_rejects_more_than_it_can_list(ann, start, tars_fleet) -> None:
    keys = [f"limit_{number}" for number in range(MAX_STATUS_ITEMS + 2)]
    worker = start(create_model("Wide", __base__=Web, **{key: (int, Field(1, le=5)) for key in keys}), "a")
    tars_fleet.push("web", dict.fromkeys(keys, 9), force=True)
    assert {getattr(worker.current, key) for key in keys} == {1}
    listed = rows(ann, "web")
    reasons = [outliers["reason"] for key in keys for outliers in listed[key]["outliers"]]
    assert sorted(reasons) == ["rejected"] * MAX_STATUS_ITEMS + ["unreported"] * 2


def test_a_rejected_override_is_not_said_to_apply(ann, start, tars_fleet) -> None:
    worker = start(Old, "a", ["berlin"])
    tars_fleet.push("api@berlin", {"rate": 900}, force=True)
    assert "berlin" not in ann.type("push", "api", "rate=300")
    assert ann.type("get", "api", "rate") == f"{worker.current.rate}\n"
    assert "berlin sets 900 (rejected)" in ann.type("list", "api")
    assert outliers(ann, "api", "rate") == []


def test_a_summary_of_overrides_tells_rejected_equal_and_other_values_apart(ann, start, tars_fleet) -> None:
    rates = {"berlin": 900, "lyon": 300, "oslo": 1, "rome": 2}
    workers = [start(Old, f"in-{group}", [group]) for group in rates]
    tars_fleet.push("api", {"rate": 300})
    for group, rate in rates.items():
        tars_fleet.push(f"api@{group}", {"rate": rate}, force=True)
    assert [worker.current.rate for worker in workers] == [300, 300, 1, 2]
    assert "other values pushed to oslo, rome; also pushed to lyon; rejected in berlin" in ann.type("list", "api")


@pytest.mark.parametrize("for_s", [0, 600])
def test_a_push_that_uncovers_a_rejected_value_is_not_applied(start, tars_fleet, for_s) -> None:
    worker = start(Small, "a", ["small"])
    revision = tars_fleet.push("api@small", {"rate": 50}, for_s=for_s).epoch
    tars_fleet.push("api", {"rate": 400}, force=True)
    result = tars_fleet.roll_back("api@small", revision)
    assert worker.current.rate != 400
    assert (result.applied, [it.worker for it in result.refused], result.is_ok) == ((), ["api@a"], False)


def test_a_push_to_all_counts_each_worker_for_its_own_keys(ann, start, tars_fleet) -> None:
    api, web = start(Old, "a"), start(Web, "b")
    assert ann.read("push", "_all", "rate=6", "colour=blue", "--dry-run")["impact"]["online"] == 2
    assert ann.read("push", "_all", "rate=6", "colour=blue")["applied"] == ["api@a", "web@b"]
    assert (api.current.rate, web.current.colour) == (6, "blue")
    assert ann.read("push", "_all", "rate=7")["applied"] == ["api@a"]
    result = tars_fleet.push("_all", {"rate": 8, "typo": 1}, force=True)
    assert (result.applied, {it.key for it in result.unknown}) == ((), {"typo"})


def test_a_result_names_the_override_of_an_offline_worker(start, tars_fleet) -> None:
    start(Old, "a")
    tars_fleet.push("api@berlin", {"rate": 50}, force=True)
    start(Old, "b", ["berlin"]).close()
    tars_fleet.push("api@lyon", {"rate": 60, "burst": 1}, force=True)
    result = tars_fleet.push("api", {"rate": 7, "burst": 1})
    assert [(it.worker, it.key) for it in result.overrides] == [("api@berlin", "rate"), ("api@lyon", "rate")]
    assert result.summary == "1 of 1 worker applied it"
    answers = describe_result(tars_fleet.snapshot(), result).answers
    assert ["api@berlin", "api@lyon"] in [group.workers for group in answers]
    assert start(Old, "b", ["berlin"]).current.rate == 50


def test_a_result_gives_a_local_value_with_its_source(start, tars_fleet, monkeypatch) -> None:
    monkeypatch.setenv("API_WAIT", "PT90S")
    start(Old, "a", ["berlin"])
    tars_fleet.push("api@berlin", {"wait": 3})
    notes = tars_fleet.push("api", {"wait": 2}).notes
    assert list(map(str, notes)) == ["overrides wait: its environment sets it to 1m30s"]


def test_only_a_worker_that_may_still_run_is_an_offline_outlier(ann, start, tars_fleet) -> None:
    start(Old, "a"), start(Old, "stopped").close()
    report(tars_fleet, "lost", Status("offline"))
    assert outliers(ann, "api", "rate") == [("offline", ["api@lost"], [])]
    assert ann.type("get", "api", "rate") == "100\napi@lost is offline, and may hold other values.\n"


def test_a_rollback_restores_an_entry_that_was_pushed_under_an_old_name(start, tars_fleet) -> None:
    old = start(Old, "a")
    tars_fleet.push("api", {"limits.read": 2})
    old.close()
    worker = start(New, "a")
    tars_fleet.push("api", {"quotas.read": 5})
    tars_fleet.roll_back("api")
    assert worker.current.quotas == {"read": 2}


def test_a_value_stays_masked_if_only_its_old_name_sounds_secret(ann, start, tars_fleet) -> None:
    class Before(Settings, service="api"):
        api_token: str = ""

    class After(Settings, service="api"):
        ident: str = Field("", validation_alias=AliasChoices("ident", "api_token"))

    old = start(Before, "a")
    tars_fleet.push("api", {"api_token": "sesame"})
    old.close()
    assert start(After, "a").current.ident == "sesame"
    for command in (["get", "api", "ident"], ["explain", "api@a"], ["history", "api"], ["list", "--save", "-"]):
        assert "sesame" not in ann.type(*command, exit_code=5 if command[0] == "get" else 0), command


class Redis(Settings, service="api", env_prefix="REDIS_"):
    port: int = 1
    pin: str = ""


class Mail(Settings, service="api", env_prefix="MAIL_"):
    port: int = 2
    pin: SecretStr = SecretStr("")


def test_a_shared_name_is_masked_for_all_classes_if_one_declares_it_secret(ann, start, tars_fleet) -> None:
    redis, _ = start(Redis, "a"), start(Mail, "a")
    tars_fleet.push("api", {"pin": "sesame"}, strict=False)
    assert redis.current.pin == "sesame"
    assert "sesame" not in ann.type("list", "api") + ann.type("explain", "api@a")


def test_an_override_of_a_shared_name_is_named_for_each_class(ann, start, tars_fleet) -> None:
    _, mail = start(Redis, "a", ["berlin"]), start(Mail, "a", ["berlin"])
    tars_fleet.settle()
    assert ann.read("get", "api", "port") == {"REDIS_PORT": 1, "MAIL_PORT": 2}
    tars_fleet.push("api@berlin", {"port": 9})
    (caveat,) = ann.read("push", "api", "MAIL_PORT=31", "--dry-run")["impact"]["caveats"]
    assert (caveat["kind"], caveat["source"]) == ("stronger", "api@berlin")
    assert [it.message for it in tars_fleet.push("api", {"MAIL_PORT": 31}).stronger] == ["9, the value of api@berlin"]
    assert mail.current.port == 9
    assert "overridden for api@berlin" in ann.type("get", "api", "MAIL_PORT")


def test_a_preview_starts_from_the_later_of_a_shared_and_an_own_name(ann, start, tars_fleet) -> None:
    redis, _ = start(Redis, "a"), start(Mail, "a")
    tars_fleet.push("api", {"REDIS_PORT": 7})
    tars_fleet.push("api", {"port": 8})
    (difference,) = ann.read("push", "api", "REDIS_PORT=7", "--dry-run")["differences"]
    assert (difference["old"], difference["new"]) == (redis.current.port, 7) == (8, 7)


def test_a_queried_worker_does_not_stand_for_other_processes_of_its_name(ann, start, tars_fleet) -> None:
    start(Old, "a")
    status = tars_fleet.workers()[0].status
    report(tars_fleet, "a~2", status, local=(LocalKeys("environment", ("rate",)),))
    assert "api@a~2 may hold another rate" in ann.type("get", "api@a", "rate")
    assert ann.type("get", "api@a", "burst") == "5\n"


def test_an_override_is_described_by_the_entries_that_the_worker_takes_from_it(start, tars_fleet) -> None:
    worker = start(Old, "a", ["berlin"])
    tars_fleet.push("api@berlin", {"limits.read": 2, "limits.write": 3})
    tars_fleet.push("api@a", {"limits.write": 4})
    (override,) = tars_fleet.push("api", {"limits": {"read": 1}}).stronger
    assert worker.current.limits == {"read": 2, "write": 4}
    assert override.message == '{"read": 2}, the entries of api@berlin'


def test_a_temporary_unset_that_has_ended_does_not_hide_the_overriding_value(start, tars_fleet) -> None:
    worker = start(Old, "a", ["berlin"])
    tars_fleet.push("api@berlin", {"audio": {"gain": 5}})
    tars_fleet.push("api@berlin", unset=["audio"], for_s=600)
    tars_fleet.roll_back("api@berlin", tars_fleet.push("api@berlin", {"audio": {"gain": 6}}, for_s=600).epoch)
    (override,) = tars_fleet.push("api", {"audio.gain": 7}).stronger
    assert override.message == f"{worker.current.audio.gain}, the value of api@berlin"


READS = [("get", "rate"), ("list",), ("explain", "rate"), ("get", "rate", "--json"), ("list", "--json")]


@pytest.mark.parametrize("read", READS, ids=" ".join)
def test_a_read_warns_if_the_worker_does_not_respond(ann, start, tars_fleet, set_runtime, read) -> None:
    start(Old, "a")
    report(tars_fleet, "silent", tars_fleet.workers()[0].status)
    set_runtime(tars_fleet.config.broker, query_timeout_s=0.0)
    result = ann.run(read[0], "api@silent", *read[1:])
    assert result.stderr == "api@silent did not respond, and may hold other values.\n"
    assert result.exit_code == (5 if read[0] == "get" else 0)


@pytest.mark.parametrize("read", READS, ids=" ".join)
def test_a_read_does_not_warn_of_a_worker_that_responds_or_is_not_queried(ann, start, tars_fleet, read) -> None:
    start(Old, "a")
    report(tars_fleet, "private", tars_fleet.workers()[0].status, answers=False)
    for scope in ("api", "api@a", "api@private"):
        assert ann.run(read[0], scope, *read[1:]).stderr == ""
    ann.environment["TARS_SETTINGS_WRITER_KEY"] = ""
    assert ann.run(read[0], "api@a", *read[1:]).stderr == ""


@pytest.mark.parametrize("command", ["get", "explain"])
@pytest.mark.parametrize("key", ["burst", "port"], ids=["renamed", "removed"])
def test_an_offline_worker_is_read_with_the_class_that_it_last_ran(ann, start, tars_fleet, command, key) -> None:
    straggler = start(Old, "a")
    start(New, "b")
    tars_fleet.push("api", {"burst": 7})
    straggler.close()
    tars_fleet.settle()
    lines = [line for line in ann.type(command, "api@a", key).splitlines() if "is offline" not in line]
    assert lines[0].endswith(str(getattr(straggler.current, key)))


def test_get_advises_querying_only_names_that_can_be_queried(ann, start, tars_fleet) -> None:
    start(Old, "a")
    status = tars_fleet.workers()[0].status
    report(tars_fleet, "a~2", status, local=(LocalKeys("environment", ("rate",)),))
    assert ann.run("get", "api", "rate").stderr.endswith(" Additional processes cannot be queried: api@a~2.\n")
    report(tars_fleet, "b", status, local=(LocalKeys("environment", ("rate",)),))
    assert ann.run("get", "api", "rate").stderr.endswith(" For their values, query api@b.\n")
