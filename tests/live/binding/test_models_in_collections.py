"""What a push does to the models in a dict or list of the application's object."""

from collections import Counter, OrderedDict, defaultdict
from functools import cached_property
from typing import Annotated, Any

import pytest
from pydantic import AfterValidator, BaseModel

from tars_settings import Settings


class Camera(BaseModel):
    url: str = ""
    options: dict[str, Any] = {}
    _stream: Any = None
    _label: str = ""

    @cached_property
    def given(self):
        return sorted(self.model_fields_set)


class Site(Settings, service="app"):
    debug: bool = False
    name: str = "home"
    named: dict[str, Camera] = {"door": {"url": "a"}, "yard": {"url": "b"}}
    listed: list[Camera] = [{"url": "a"}, {"url": "b"}]
    ordered: OrderedDict[str, Camera] = {"door": {"url": "a"}, "yard": {"url": "b"}}
    counts: Counter[str] = {"a": 3}
    groups: defaultdict[str, list[int]] = {"a": [1]}

    def model_post_init(self, context):
        for camera in self.listed:
            camera._label = f"{self.name}/{camera.url}"


@pytest.fixture
def site(tars_fleet):
    site = Site()
    tars_fleet.join(site)
    for camera in (*site.named.values(), *site.listed, *site.ordered.values()):
        camera._stream = camera.url
    return site


def streams(cameras):
    return [(camera.url, camera._stream) for camera in cameras]


@pytest.mark.parametrize("field", ["named", "ordered"])
def test_a_push_to_one_entry_replaces_only_that_model(site, tars_fleet, field):
    tars_fleet.push("app", {f"{field}.yard.url": "c"})
    assert streams(getattr(site, field).values()) == [("a", "a"), ("c", None)]


@pytest.mark.parametrize(
    ("urls", "expected"),
    [
        ("ac", [("a", "a"), ("c", None)]),
        ("abc", [("a", "a"), ("b", "b"), ("c", None)]),
        ("b", [("b", None)]),
        ("ba", [("b", None), ("a", None)]),
    ],
    ids=["changed", "added", "removed", "reordered"],
)
def test_a_list_keeps_only_the_models_that_are_unchanged_at_their_position(site, tars_fleet, urls, expected):
    tars_fleet.push("app", {"listed": [{"url": url} for url in urls]})
    assert streams(site.listed) == expected


@pytest.mark.parametrize("field", ["named", "ordered"])
@pytest.mark.parametrize("entries", [{"yard": "b"}, {"yard": "b", "door": "a"}], ids=["removed", "reordered"])
def test_a_whole_dict_sets_the_entries_and_their_order(site, tars_fleet, field, entries):
    tars_fleet.push("app", {field: {name: {"url": url} for name, url in entries.items()}})
    assert streams(getattr(site, field).values()) == [(url, url) for url in entries.values()]


def test_a_kept_model_gets_the_private_values_that_its_parent_derives(site, tars_fleet):
    tars_fleet.push("app", {"name": "shop"})
    assert [(camera._label, camera._stream) for camera in site.listed] == [("shop/a", "a"), ("shop/b", "b")]


def test_a_kept_model_knows_which_fields_are_given(site, tars_fleet):
    assert site.listed[0].given == ["url"]
    tars_fleet.push("app", {"listed": [{"url": "a", "options": {}}]})
    assert site.listed[0].given == ["options", "url"]


def test_an_equal_value_of_another_type_reaches_the_model(site, tars_fleet):
    tars_fleet.push("app", {"listed": [{"options": {"zoom": 1}}]})
    tars_fleet.push("app", {"listed": [{"options": {"zoom": True}}]})
    assert site.listed[0].options["zoom"] is True


def test_a_model_that_was_in_two_places_becomes_two_models(site, tars_fleet):
    tars_fleet.push("app", {"listed": [{"url": "a"}, {"url": "a"}]})
    site.listed[1] = site.listed[0]
    tars_fleet.push("app", {"name": "shop"})
    assert site.listed[0] is not site.listed[1]


@pytest.mark.parametrize(
    "assign",
    [
        pytest.param(lambda site: setattr(site.named["door"], "url", "own"), id="field of an entry"),
        pytest.param(lambda site: site.listed[0].options.update(zoom=2), id="dict in an item"),
        pytest.param(lambda site: site.named.pop("door"), id="removed entry"),
        pytest.param(lambda site: site.listed.reverse(), id="order of a list"),
        pytest.param(lambda site: site.ordered.move_to_end("door"), id="order of an OrderedDict"),
        pytest.param(lambda site: site.counts.update("a"), id="Counter"),
        pytest.param(lambda site: site.groups["b"].append(2), id="defaultdict"),
    ],
)
def test_an_assignment_beside_private_state_is_detected(tars_fleet, assign):
    site, expected = Site(), Site(debug=True)
    live = tars_fleet.join(site)
    site.named["yard"]._stream = site.listed[1]._stream = site.ordered["yard"]._stream = "open"
    assign(site)
    assign(expected)
    tars_fleet.push("app", {"debug": True})
    assert repr(site) == repr(live.current) == repr(expected)


def test_subclasses_of_dict_get_the_pushed_entries_once(site, tars_fleet):
    tars_fleet.push("app", {"counts": {"b": 2}, "groups": {"b": [2]}})
    tars_fleet.push("app", {"debug": True})
    assert repr((site.counts, site.groups)) == repr((Counter(b=2), defaultdict(list, b=[2])))


def test_a_dict_that_is_its_own_copy_leaves_earlier_snapshots_alone(tars_fleet):
    class Frozen(dict):
        def __copy__(self):
            return self

    class App(Settings, service="app"):
        name: str = "home"
        cameras: Annotated[dict[str, Camera], AfterValidator(Frozen)] = {"door": {}}

        def model_post_init(self, context):
            self.cameras["door"]._label = self.name

    settings = App()
    live = tars_fleet.join(settings)
    tars_fleet.push("app", {"name": "shop"})
    earlier = live.current
    door = earlier.cameras["door"]
    tars_fleet.push("app", {"name": "farm"})
    assert earlier.cameras["door"] is door
    assert (door._label, settings.cameras["door"]._label) == ("shop", "farm")
