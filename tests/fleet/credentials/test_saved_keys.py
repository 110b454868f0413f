"""A `Fleet` that stays open while keys and members change."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime, timedelta, timezone, tzinfo

import pytest

from tars_settings import ConfigurationError, Fleet, FleetConfig, FleetKey, Status, StorageError
from tars_settings.config import read_dotenv_files, resolve_config
from tars_settings.fleet.credentials.credentials import save_operator_config
from tars_settings.fleet.credentials.saved_keys import SavedKeys
from tars_settings.testing import InMemoryFleet
from tests.fleet.members import colleague, new_signer, other_host, owned_fleet, report
from tests.support.waiting import wait_until


@pytest.fixture
def owner() -> Iterator[InMemoryFleet]:
    with owned_fleet() as fleet:
        yield fleet


def saved(fleet: Fleet) -> FleetConfig:
    return resolve_config(read_dotenv_files([fleet.config.state_dir / "operator.env"]), environ={})


def handed_out(fleet: Fleet, service: str = "_all") -> FleetKey:
    return FleetKey.parse(fleet.worker_environment(service)["TARS_SETTINGS_FLEET_KEY"])


def start_rotation(owner: Fleet) -> FleetKey:
    with Fleet(owner.config) as command:
        return command.keys.rotate_read()


def rotate(owner: InMemoryFleet, *others: Fleet) -> FleetKey:
    """Rotate the fleet key with commands, and wait until *owner* and *others* know that their key is retired."""
    with Fleet(replace(owner.config, fleet_key=start_rotation(owner))) as command:
        final = command.keys.finish_read_rotation()
    # `settle` is not enough: a catch-up that meets messages with the new key ends only after a period of silence.
    wait_until(lambda: all(fleet.keys.is_old_key_signed(final) for fleet in (owner, *others)))
    owner.settle()
    return final


def test_a_root_rotation_keeps_the_fleet_key_that_a_command_has_saved(owner: InMemoryFleet) -> None:
    transitional = start_rotation(owner)
    owner.keys.rotate_root()
    assert str(saved(owner).fleet_key) == str(handed_out(owner)) == str(transitional)
    assert owner.worker_environment("api")["TARS_SETTINGS_ROOT_ID"] == owner.keys.root_id


def test_a_root_rotation_with_the_transitional_key_saves_the_retired_key_last(owner: InMemoryFleet) -> None:
    transitional = start_rotation(owner)
    final = rotate(owner)
    with Fleet(replace(owner.config, fleet_key=transitional)) as command:
        command.keys.rotate_root()
    assert str(saved(owner).fleet_key) == str(final)


def test_a_reopened_fleet_keeps_the_writer_key_that_it_has_created(owner: InMemoryFleet) -> None:
    bob = other_host(owner, "bob", writer_key=None)
    with bob:
        public_key = bob.keys.create()
    with bob:
        assert bob.keys.create() == public_key


def test_an_open_fleet_keeps_the_writer_key_that_a_command_has_created(owner: InMemoryFleet) -> None:
    with other_host(owner, "bob", writer_key=None) as bob, Fleet(bob.config) as command:
        assert command.keys.create() == bob.keys.create()


def test_an_older_saved_key_does_not_override_the_configured_one(owner: InMemoryFleet) -> None:
    transitional = start_rotation(owner)
    save_operator_config(owner.config.require_fleet())
    fleet = Fleet(replace(owner.config, fleet_key=transitional))
    assert handed_out(fleet) == transitional
    save_operator_config(replace(owner.config.require_fleet(), writer_key=new_signer()))
    assert handed_out(fleet) == transitional


@pytest.mark.parametrize("content", [None, b"", b"\xff\xfe\xfd", b"TARS_SETTINGS_FLEET_KEY=_all:abc\n"])
def test_a_deleted_or_damaged_file_brings_no_old_key_back(owner: InMemoryFleet, content: bytes | None) -> None:
    transitional = owner.keys.rotate_read()
    path = owner.config.state_dir / "operator.env"
    if content is None:
        path.unlink()
    else:
        path.write_bytes(content)
    assert handed_out(owner) == transitional


def test_the_saved_key_of_another_fleet_is_not_handed_out(owner: InMemoryFleet) -> None:
    foreign = FleetKey.create(new_signer().public_key, b"k" * 32)
    save_operator_config(replace(owner.config.require_fleet(), fleet_key=foreign))
    assert handed_out(owner) == owner.config.fleet_key


def test_a_fleet_for_one_service_does_not_adopt_the_fleet_wide_key(owner: InMemoryFleet) -> None:
    fleet = Fleet(replace(owner.config, fleet_key=handed_out(owner, "api")))
    start_rotation(owner)
    with pytest.raises(ConfigurationError, match="cannot read _all"):
        handed_out(fleet)


def test_an_assigned_configuration_replaces_the_first(owner: InMemoryFleet) -> None:
    fleet = other_host(owner, "bob")
    fleet.config = replace(fleet.config, fleet_key=start_rotation(owner))
    assert handed_out(fleet) == fleet.config.fleet_key


def test_a_key_that_another_host_has_retired_is_neither_handed_out_nor_saved(owner: InMemoryFleet) -> None:
    with other_host(owner, "bob", writer_key=None) as bob:
        rotate(owner, bob)
        for action in (lambda: handed_out(bob), bob.keys.create, bob.keys.rotate_read):
            with pytest.raises(ConfigurationError, match="was rotated"):
                action()
        assert not (bob.config.state_dir / "operator.env").exists()


def test_a_fleet_with_a_retired_key_changes_and_exports_nothing(owner: InMemoryFleet) -> None:
    owner.keys.add("bob", new_signer().public_key)
    final = rotate(owner)
    retained = dict(owner.broker.retained)
    actions = (
        lambda: owner.keys.add("cy", new_signer().public_key),
        lambda: owner.keys.remove("bob"),
        lambda: owner.keys.revoke("bob"),
        lambda: owner.keys.find_lost("bob"),
        lambda: owner.forget([]),
        owner.keys.rotate_root,
        owner.keys.rotate_read,
        owner.export,
        owner.refresh,
    )
    for action in actions:
        with pytest.raises(ConfigurationError, match="was rotated"):
            action()
    assert owner.broker.retained == retained
    assert saved(owner).fleet_key == handed_out(owner) == final


def test_an_open_fleet_lists_the_revoked_push_of_a_later_writer(owner: InMemoryFleet) -> None:
    with other_host(owner, "web-ui") as web_ui:
        with colleague(owner, "bob") as bob:
            bob.push("api", {"rate": 2}, force=True)
        owner.keys.revoke("bob")
        owner.settle()
        assert [(push.writer, push.is_revoked) for push in web_ui.history("api")] == [("bob", True)]


def test_a_worker_that_a_command_has_forgotten_is_not_missing(owner: InMemoryFleet) -> None:
    worker = report(owner, "attic", Status("offline"))
    with Fleet(owner.config) as web_ui, Fleet(owner.config) as command:
        command.forget([worker])
        owner.settle()
        assert web_ui.keys.missing_workers() == []


@pytest.mark.parametrize("zone", [None, timezone(timedelta(hours=23)), timezone(timedelta(hours=-23))])
def test_a_revocation_since_a_datetime_drops_what_was_pushed_later(owner: InMemoryFleet, zone: tzinfo | None) -> None:
    compromised_at = datetime.now(zone)
    with colleague(owner, "bob") as bob:
        bob.push("api", {"rate": 666}, force=True)
    assert [lost.key for lost in owner.keys.revoke("bob", since=compromised_at)] == ["rate"]
    assert owner.values("api") == {}


def test_a_per_service_key_does_not_replace_a_file_that_cannot_be_read(owner: InMemoryFleet) -> None:
    file = owner.config.state_dir / "operator.env"
    save_operator_config(owner.config)
    content = file.read_text().encode("utf-16")
    file.write_bytes(content)
    keys = SavedKeys(replace(owner.config, fleet_key=handed_out(owner, "app")))
    with pytest.raises(StorageError, match="Save it as UTF-8"):
        keys.save(writer_key=new_signer())
    assert file.read_bytes() == content
