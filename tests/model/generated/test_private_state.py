"""Private state is not an assignment.

After `fetch`, `join`, ordinary use, an unrelated push and a related one, the application's object equals a plain
instance, and `status` has no note. A model in a dict or list keeps its client while its fields are unchanged.
"""

import pytest
from pydantic_settings import BaseSettings

from tars_settings import Settings, fetch
from tests.model.generated.stateful import generate_stateful_class
from tests.model.generated.test_generated_classes import SEEDS
from tests.support.command_line import Person


class Service(Settings, service="app"):
    pass


def use(settings):
    """Return the client of each camera, as an application would get it."""
    for camera in settings.each():
        if camera.client() is None:
            camera.connect()
    return [camera.client() for camera in settings.each()]


def observe(settings):
    return {
        "fields": repr(settings),
        "clients": use(settings),
        "proxies": [camera.proxy() for camera in settings.each()],
    }


@pytest.mark.parametrize(("number", "class_seed"), list(enumerate(SEEDS)))
def test_an_object_with_private_state_equals_a_plain_one(number, class_seed, tars_fleet, tmp_path):
    generated = generate_stateful_class(class_seed, number)
    print(generated.source)
    collection = generated.collection
    plain = generated.define(BaseSettings)
    pushed = {"days": 8}
    tars_fleet.push("app", pushed, force=True)
    settings = fetch(generated.define(Service))
    tars_fleet.join(settings)
    assert observe(settings) == observe(plain(**pushed))

    for values in ({"debug": True}, {"proxy": "new"}, {"days": 30}, {"cameras": collection.value("a", "c")}):
        old_clients = use(settings)
        pushed |= values
        assert tars_fleet.push("app", values).applied
        assert observe(settings) == observe(plain(**pushed)), values
        for old, new in zip(old_clients, use(settings), strict=True):
            if collection.keeps_models and old == new:
                assert old is new, f"{values} has disconnected a camera"
    assert "application" not in Person("ann", tmp_path).type("status")
