"""The chips for a worker whose version of the class has other defaults, when its group also has overrides."""

import pytest

from tars_settings import Settings
from tars_settings.testing import InMemoryFleet
from tars_settings.ui.views.page_state import describe_page


class OldSettings(Settings, service="shop"):
    rate: int = 1
    flags: dict[str, bool] = {"cart": True, "search": False}
    limits: dict[str, int] = {"free": 1, "pro": 2}
    plans: dict[str, dict[str, int]] = {"free": {"seats": 1, "days": 7}}


class NewSettings(OldSettings, service="shop"):
    rate: int = 2
    flags: dict[str, bool] = {"cart": True, "search": True}
    plans: dict[str, dict[str, int]] = {"free": {"seats": 1, "days": 30}}


@pytest.fixture
def shop(tars_fleet: InMemoryFleet) -> InMemoryFleet:
    tars_fleet.join(OldSettings, instance="web-1")
    tars_fleet.join(OldSettings, instance="web-2")
    tars_fleet.join(NewSettings, instance="web-3", groups=["canary"])
    return tars_fleet


def other_defaults(fleet: InMemoryFleet) -> dict[str, str | None]:
    """Return the text of each chip for another default, by the key of its row."""
    texts = {}
    for key, row in describe_page(fleet, "shop").rows.items():
        for chip in row.chips:
            if chip.kind == "default":
                assert chip.names == ("shop@web-3",)
                texts[key] = chip.text
    return texts


def test_an_override_of_one_flag_does_not_hide_the_default_of_another(shop: InMemoryFleet) -> None:
    shop.push("shop@canary", {"flags.cart": False})
    assert other_defaults(shop).keys() == {"rate", "flags", "plans"}


def test_an_override_has_no_chip_for_a_default_that_is_equal_or_unused(shop: InMemoryFleet) -> None:
    shop.push("shop@canary", {"limits.free": 5, "rate": 5})
    assert other_defaults(shop).keys() == {"flags", "plans"}


def test_a_push_into_a_nested_dict_does_not_hide_the_default_beside_it(shop: InMemoryFleet) -> None:
    shop.push("shop", {"plans.free.seats": 5})
    assert "30" in other_defaults(shop)["plans"]
