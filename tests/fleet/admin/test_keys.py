"""Adding and removing writers, and rotating the root key and the fleet key."""

import shutil
from collections.abc import Iterator
from contextlib import nullcontext
from dataclasses import replace

import pytest

from tars_settings import BrokerError, ConfigurationError, Fleet, FleetKey, NotOpenError, PushError, Signer, Status
from tars_settings.fleet.admin import keys
from tars_settings.protocol.crypto import Cipher
from tars_settings.protocol.events import Publish
from tars_settings.testing import InMemoryFleet
from tests.fleet.members import ApiSettings, colleague, new_signer, other_host, owned_fleet, report
from tests.support.command_line import TOPICS
from tests.support.virtual_time import VirtualTime


@pytest.fixture
def owner() -> Iterator[InMemoryFleet]:
    with owned_fleet() as fleet:
        yield fleet


def grants(fleet: Fleet) -> dict[str, tuple[str, ...]]:
    return {writer.name: writer.grants for writer in fleet.keys.writers}


def saved_variables(fleet: Fleet) -> dict[str, str]:
    (path,) = fleet.config.state_dir.glob("*env*")
    pairs = (line.partition("=") for line in path.read_text().splitlines())
    return {name.removeprefix("TARS_SETTINGS_"): value.strip("'") for name, _, value in pairs}


def drop_messages(owner: InMemoryFleet, monkeypatch: pytest.MonkeyPatch, topic: str) -> VirtualTime:
    """Let the broker ignore writes to a topic, as an ACL does. Return the time in which the owner's waits expire."""
    publish, virtual_time = owner.broker.publish, VirtualTime(owner.broker)

    def publish_others(message: Publish) -> None:
        if message.topic != topic:
            publish(message)

    monkeypatch.setattr(owner.broker, "publish", publish_others)
    virtual_time.skip_timeouts_of(owner)
    return virtual_time


def test_a_new_writer_has_all_grants_by_default(owner: InMemoryFleet) -> None:
    owner.keys.add("bob", new_signer().public_key)
    owner.keys.add("cy", new_signer().public_key, ["api.rate", "web@berlin"])
    assert grants(owner) == {"test": ("*",), "bob": ("*",), "cy": ("api.rate", "web@berlin")}
    assert [writer.name for writer in owner.keys.other_writers] == ["bob", "cy"]
    with other_host(owner, "reader", writer_key=None) as reader:
        assert [writer.name for writer in reader.keys.other_writers] == ["test", "bob", "cy"]


def test_an_invalid_writer_is_not_added(owner: InMemoryFleet) -> None:
    bob, gone, unused = (new_signer().public_key for _ in range(3))
    owner.keys.add("bob", bob)
    owner.keys.add("gone", gone)
    owner.keys.remove("gone")
    for name, key, grant, message in [
        ("Cy", unused, "*", "'Cy' is not a valid name"),
        ("cy", unused[1:], "*", "not a public key"),
        ("cy", f"{unused}0", "*", "not a public key"),
        ("cy", unused, "a b", "'a b' is not a valid grant"),
        ("bob", unused, "*", "'bob' already exists with a different key"),
        ("cy", bob, "*", "in use, or it was removed"),
        ("gone", gone, "*", "in use, or it was removed"),
        ("test", owner.keys.create(), "api", "your own key"),
    ]:
        with pytest.raises(PushError, match=message):
            owner.keys.add(name, key, [grant])
    assert grants(owner) == {"test": ("*",), "bob": ("*",)}


def test_narrower_grants_change_no_setting(owner: InMemoryFleet) -> None:
    live = owner.join(ApiSettings, instance="kitchen")
    with colleague(owner, "bob") as bob:
        bob.push("api", {"rate": 5})
        bob.push("api", {"burst": 6})
        owner.settle()
        owner.keys.add("bob", bob.keys.create(), ["api.rate"])
        owner.settle()
        with pytest.raises(PushError, match="may not"):
            bob.check_grants("api", ["burst"])
    assert [(writer.name, writer.grants) for writer in owner.keys.other_writers] == [("bob", ("api.rate",))]
    assert (live.current.rate, live.current.burst) == (5, 6)
    assert {it.key: it.signers for it in owner.assignments("api")} == {"rate": (), "burst": ("test",)}


def test_removing_a_writer_keeps_its_values_and_their_author(owner: InMemoryFleet) -> None:
    with colleague(owner, "bob") as bob:
        bob.push("api", {"rate": 5}, force=True)
        bob.push("_all", {"burst": 6}, force=True)
    owner.keys.remove(owner.keys.other_writers[0].id)
    live = owner.join(ApiSettings, instance="kitchen")
    assert (live.current.rate, live.current.burst) == (5, 6)
    assert [(it.writer, it.signers) for it in owner.assignments("api")] == [("bob", ("test",))]
    assert (list(grants(owner)), owner.problems) == (["test"], ())


@pytest.mark.parametrize("method", ["remove", "revoke", "find_lost"])
def test_only_another_existing_writer_can_be_removed(owner: InMemoryFleet, method: str) -> None:
    with pytest.raises(PushError, match=r"unknown operator 'bob'.* are: test"):
        getattr(owner.keys, method)("bob")
    with pytest.raises(PushError, match="your own key"):
        getattr(owner.keys, method)("test")


def test_a_removal_without_the_root_key_changes_no_journal(
    owner: InMemoryFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    with colleague(owner, "bob") as bob:
        bob.push("api", {"rate": 5}, force=True)
    before = owner.export()
    path = owner.config.state_dir / "root.key"
    elsewhere = path.rename(path.with_name("elsewhere.key"))
    with pytest.raises(ConfigurationError, match="needs the root key"):
        owner.keys.remove("bob")
    monkeypatch.setenv("TARS_SETTINGS_ROOT_KEY", str(new_signer()))
    with pytest.raises(PushError, match="not the fleet's root key"):
        owner.keys.remove("bob")
    owner.settle()
    assert owner.export() == before
    monkeypatch.setenv("TARS_SETTINGS_ROOT_KEY", str(elsewhere))
    owner.keys.remove("bob")
    assert list(grants(owner)) == ["test"]


def test_a_host_without_a_writer_key_removes_only_writers_without_values(
    owner: InMemoryFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    owner.push("api", {"rate": 5})
    owner.keys.add("bob", new_signer().public_key)
    monkeypatch.setenv("TARS_SETTINGS_ROOT_KEY", str(owner.config.state_dir / "root.key"))
    with other_host(owner, "vault", writer_key=None) as vault:
        vault.keys.remove("bob")
        with pytest.raises(ConfigurationError, match="WRITER_KEY is not set"):
            vault.keys.remove("test")
        assert list(grants(vault)) == ["test"]


def test_a_writer_stays_if_the_broker_does_not_store_its_values_again(
    owner: InMemoryFleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    with colleague(owner, "bob") as bob:
        bob.push("api", {"rate": 5}, force=True)
    virtual_time = drop_messages(owner, monkeypatch, TOPICS.journal("api", owner.keys.writers[0].id))
    with virtual_time.installed(), pytest.raises(BrokerError, match="did not store the values of bob"):
        owner.keys.remove("bob")
    assert list(grants(owner)) == ["test", "bob"]


def test_a_revocation_warns_about_workers_whose_status_the_broker_has_lost(owner: InMemoryFleet) -> None:
    for process in ("cellar", "hall"):
        report(owner, process, Status("offline"))
    owner.keys.add("bob", new_signer().public_key)
    with Fleet(owner.config) as operator:
        assert operator.keys.missing_workers() == []
        owner.broker.publish(Publish(TOPICS.status("api", "cellar"), b""))
        owner.settle()
        assert operator.keys.missing_workers() == ["api@cellar"]
        operator.keys.revoke("bob")
        (problem,) = operator.problems
        assert problem.startswith("values of bob that only api@cellar had received")


def test_forgotten_workers_are_not_missing(owner: InMemoryFleet) -> None:
    cellar = report(owner, "cellar", Status("offline"))
    with Fleet(owner.config) as operator:
        operator.forget([cellar])
        assert operator.keys.missing_workers() == []
    with Fleet(owner.config) as operator:
        assert operator.keys.missing_workers() == []


def test_a_writer_key_is_created_once_and_again_after_its_removal(owner: InMemoryFleet) -> None:
    with other_host(owner, "bob", writer_key=None) as bob:
        first = bob.keys.create()
        assert bob.keys.create() == Signer.parse(saved_variables(bob)["WRITER_KEY"]).public_key == first
        owner.keys.add("bob", first)
        owner.keys.remove("bob")
        owner.settle()
        assert bob.keys.create() == Signer.parse(saved_variables(bob)["WRITER_KEY"]).public_key != first


def test_a_closed_fleet_changes_no_keys(owner: InMemoryFleet) -> None:
    owner.keys.add("bob", new_signer().public_key)
    with Fleet(owner.config) as operator:
        keys = operator.keys
    files = set(owner.config.state_dir.iterdir())
    for change in (keys.rotate_root, lambda: keys.remove("bob"), lambda: keys.revoke("bob")):
        with pytest.raises(NotOpenError):
            change()
    assert set(owner.config.state_dir.iterdir()) == files


def test_the_old_root_key_loses_its_authority(owner: InMemoryFleet, monkeypatch: pytest.MonkeyPatch) -> None:
    path = owner.config.state_dir / "root.key"
    old_key, ids = path.read_text().strip(), []
    assert owner.keys.root_id == ""
    for _ in range(2):
        assert owner.keys.rotate_root() == path
        ids.append(Signer.parse(path.read_text()).key_id)
    assert owner.keys.root_id == saved_variables(owner)["ROOT_ID"] == ",".join(ids)
    owner.keys.add("bob", new_signer().public_key)
    monkeypatch.setenv("TARS_SETTINGS_ROOT_KEY", old_key)
    with pytest.raises(PushError, match="or it was rotated"):
        owner.keys.remove("bob")


@pytest.mark.parametrize("was_published", [False, True])
def test_an_interrupted_root_rotation_continues_with_its_key(owner: InMemoryFleet, was_published: bool) -> None:
    path = owner.config.state_dir / "root.key"
    old_key = path.read_text()
    new_key = Signer.parse(owner.keys.rotate_root().read_text()) if was_published else new_signer()
    path.write_text(old_key)
    staged = path.with_name("new-root.key")
    staged.touch(0o600)
    staged.write_text(f"{new_key}\n")
    owner.keys.rotate_root()
    assert owner.keys.root_id == Signer.parse(path.read_text()).key_id == new_key.key_id
    assert not staged.exists()


def test_root_rotations_stop_while_operators_can_still_be_changed(owner: InMemoryFleet) -> None:
    for _ in range(30):
        path = owner.keys.rotate_root()
    staged = path.with_name("new-root.key")
    with pytest.raises(PushError, match="can be rotated only 30 times"):
        owner.keys.rotate_root()
    assert not staged.exists()

    shutil.copy(path, staged)  # As if the last rotation had been interrupted.
    assert owner.keys.rotate_root() == path
    owner.keys.add("bob", new_signer().public_key)
    with Fleet() as reader:
        assert "bob" in grants(reader)


def test_a_fleet_key_rotation_encrypts_every_signed_message_with_the_new_key(owner: InMemoryFleet) -> None:
    owner.push("api", {"rate": 5})
    (old,) = owner.config.require_fleet_key().read_keys
    transitional = owner.keys.rotate_read()
    assert owner.keys.rotate_read() == transitional == FleetKey.parse(saved_variables(owner)["FLEET_KEY"])
    first, new = transitional.read_keys
    assert first == old != new
    with Fleet(replace(owner.config, fleet_key=transitional)) as operator:
        final = operator.keys.finish_read_rotation()
        assert final.read_keys == (new, old)
        assert operator.keys.is_old_key_signed(final)
        assert not operator.keys.is_old_key_signed(transitional)
        with pytest.raises(PushError, match="no new key yet"):
            operator.keys.finish_read_rotation()
    assert saved_variables(owner)["FLEET_KEY"] == str(final)
    cipher = Cipher(FleetKey(final.root, "_all", (new,)), TOPICS)
    for topic in (TOPICS.trust, TOPICS.journal("api", owner.keys.writers[0].id)):
        assert cipher.decrypt(topic, owner.broker.retained[topic])


def test_a_rotation_without_the_root_key_is_not_signed(owner: InMemoryFleet) -> None:
    (owner.config.state_dir / "root.key").unlink()
    with Fleet(replace(owner.config, fleet_key=owner.keys.rotate_read())) as operator:
        assert not operator.keys.is_old_key_signed(operator.keys.finish_read_rotation())


def test_a_rotation_needs_the_right_fleet_key(owner: InMemoryFleet) -> None:
    owner.keys.rotate_read()
    with pytest.raises(ConfigurationError, match="does not have the new key"):
        owner.keys.finish_read_rotation()
    service_key = FleetKey.parse(owner.worker_environment("api")["TARS_SETTINGS_FLEET_KEY"])
    with other_host(owner, "bob", fleet_key=service_key) as bob, pytest.raises(ConfigurationError, match="fleet-wide"):
        bob.keys.rotate_read()


def test_a_second_rotation_waits_for_the_workers_that_lack_the_key_of_the_first(owner: InMemoryFleet) -> None:
    old_ids = tuple(owner.config.require_fleet_key().read_key_ids)
    report(owner, "cellar", Status("offline", read_keys=old_ids))
    report(owner, "attic", Status("offline", read_keys=("unknown",)))
    assert [worker.name for worker in owner.keys.workers_without_next_key()] == ["api@attic"]
    transitional = owner.keys.rotate_read()
    report(owner, "attic", Status("offline", read_keys=tuple(transitional.read_key_ids)))
    assert [worker.name for worker in owner.keys.workers_without_next_key()] == ["api@cellar"]
    with (
        Fleet(replace(owner.config, fleet_key=transitional)) as operator,
        keys.disregarding(operator.keys, ["api@cellar"]),
    ):
        final = operator.keys.finish_read_rotation()
    with Fleet(replace(owner.config, fleet_key=final)) as operator:
        with pytest.raises(PushError, match="and api@cellar cannot read new pushes"):
            operator.keys.rotate_read()
        operator.forget(operator.keys.workers_without_next_key())
        current, following = operator.keys.rotate_read().read_keys
    assert current == final.read_keys[0]
    assert following not in final.read_keys


def test_a_rotation_stays_in_progress_until_the_broker_accepts_every_message(owner: InMemoryFleet) -> None:
    owner.push("api", {"rate": 5})
    topic, transitional = TOPICS.journal("api", owner.keys.writers[0].id), owner.keys.rotate_read()
    with Fleet(replace(owner.config, fleet_key=transitional)) as operator, pytest.MonkeyPatch.context() as monkeypatch:
        virtual_time = drop_messages(owner, monkeypatch, topic)
        virtual_time.skip_timeouts_of(operator)
        with virtual_time.installed(), pytest.raises(BrokerError, match=f"did not accept the new key on {topic}"):
            operator.keys.finish_read_rotation()
    assert owner.keys.rotate_read() == transitional


def test_a_string_is_one_grant(owner: InMemoryFleet) -> None:
    owner.keys.add("bob", new_signer().public_key, "api")
    owner.keys.add("cy", new_signer().public_key, iter(["api"]))
    assert grants(owner) == {"test": ("*",), "bob": ("api",), "cy": ("api",)}


def second_owner(owner: InMemoryFleet) -> Fleet:
    other = other_host(owner, "second owner")
    other.config.state_dir.mkdir(mode=0o700)
    shutil.copy(owner.config.state_dir / "root.key", other.config.state_dir)
    return other


@pytest.mark.parametrize(("revoked", "expected"), [("eve", {"ann": ("api",)}), ("ann", {"eve": ("*",)})])
def test_new_grants_do_not_undo_a_revocation_made_meanwhile(owner, monkeypatch, revoked, expected) -> None:
    ann = new_signer().public_key
    owner.keys.add("ann", ann)
    owner.keys.add("eve", new_signer().public_key)
    take_over, waiting = keys.take_over, [revoked]

    def revoke_first(*arguments):
        while waiting:
            other.keys.revoke(waiting.pop())
            owner.settle()
        return take_over(*arguments)

    with second_owner(owner) as other:
        monkeypatch.setattr(keys, "take_over", revoke_first)
        with pytest.raises(PushError, match="was removed") if revoked == "ann" else nullcontext():
            owner.keys.add("ann", ann, ["api"])
        owner.settle()
        assert grants(owner) == grants(other) == {"test": ("*",), **expected}


@pytest.mark.parametrize("action", ["add", "remove", "revoke"])
def test_a_change_that_loses_to_a_concurrent_one_is_an_error(owner, monkeypatch, action) -> None:
    owner.keys.add("eve", new_signer().public_key)
    sign_line, waiting = keys.sign_line, ["bob", "cy"]

    def add_others_first(*arguments):
        monkeypatch.setattr(keys, "sign_line", sign_line)
        for name in waiting:  # Two versions, so that a tie cannot decide.
            other.keys.add(name, new_signer().public_key)
        owner.settle()
        return sign_line(*arguments)

    arguments = ("ann", new_signer().public_key) if action == "add" else ("eve",)
    with second_owner(owner) as other:
        monkeypatch.setattr(keys, "sign_line", add_others_first)
        with pytest.raises(PushError, match="at the same time"):
            getattr(owner.keys, action)(*arguments)
    assert list(grants(owner)) == ["test", "eve", "bob", "cy"]
