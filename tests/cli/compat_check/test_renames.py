"""A release may drop the old name of a setting once it gets the same value under the new name."""

import pytest
from pydantic import AliasChoices, BaseModel, Field

from tars_settings import Fleet, Settings
from tars_settings.cli.compat_check.evidence import collect_evidence
from tars_settings.cli.compat_check.simulated_startup import Release
from tars_settings.cli.compat_check.verdict import judge
from tars_settings.settings.fields import variable_keys


class Audio(BaseModel):
    gain: int = 1


class Old(Settings, service="app"):
    vad: int = 20
    sound: Audio = Audio()


class Both(Settings, service="app"):
    gate: int = Field(20, validation_alias=AliasChoices("gate", "vad"))
    audio: Audio = Field(Audio(), validation_alias=AliasChoices("audio", "sound"))


class Final(Settings, service="app"):
    gate: int = 20
    audio: Audio = Audio()


def find_lost(release):
    with Fleet() as fleet:
        evidence = collect_evidence(fleet, "app", variable_keys(release.model))
    lost = set()
    for worker, own in evidence.items():
        lost.update(f"{worker} {it.key}" for it in judge([release], own) if it.kind == "lost")
    return lost


@pytest.fixture
def old(tars_fleet):
    old = tars_fleet.join(Old, instance="a")
    tars_fleet.join(Both, instance="b")
    return old


@pytest.mark.parametrize("is_offline", [False, True])
@pytest.mark.parametrize("names", [("vad", "gate"), ("sound.gain", "audio.gain")], ids=["setting", "nested model"])
def test_a_value_that_was_pushed_under_both_names_is_not_lost(tars_fleet, old, is_offline, names):
    if is_offline:
        old.close()
    tars_fleet.push("app", dict.fromkeys(names, 60))
    assert find_lost(Release(Final)) == set()
    final = tars_fleet.join(Final, instance="c").current
    assert 60 in (final.gate, final.audio.gain)


@pytest.mark.parametrize("scope", ["app", "app@b"])
def test_another_value_under_the_old_name_is_lost(tars_fleet, old, scope):
    tars_fleet.push("app", {"vad": 60, "gate": 60})
    tars_fleet.push(scope, {"vad": 70})
    assert find_lost(Release(Final)) == ({"app@a vad", "app@b vad"} if scope == "app" else {"app@b vad"})


def test_a_value_that_returns_only_under_the_old_name_is_lost(tars_fleet, old):
    tars_fleet.push("app", {"vad": 70})
    tars_fleet.push("app", {"vad": 60, "gate": 60}, for_s=600)
    assert find_lost(Release(Final)) == {"app@a vad", "app@b vad"}


def test_a_moved_value_that_the_release_overrides_is_lost(tars_fleet, old):
    tars_fleet.push("app", {"vad": 60, "gate": 60})
    assert find_lost(Release(Final, {"gate": 1})) == {"app@a gate", "app@b gate"}


def test_a_field_under_the_old_name_of_its_model_is_lost(tars_fleet):
    tars_fleet.join(Both, instance="b")
    tars_fleet.push("app", {"sound.gain": 60})
    assert find_lost(Release(Final)) == {"app@b sound"}
    assert tars_fleet.join(Final, instance="c").current.audio.gain == 1
