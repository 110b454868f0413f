"""An application's own assignment outlasts the pushes that a local source overrides."""

import os
from contextlib import contextmanager
from unittest.mock import patch

import pytest
from pydantic import BaseModel

from tars_settings import Settings, join


class Database(BaseModel):
    url: str = ""
    pool: int = 1


class Shop(Settings, service="shop", env_prefix="SHOP_", env_nested_delimiter="__"):
    url: str = ""
    hosts: list[str] = []
    database: Database = Database()
    replica: Database | None = None
    limits: dict[str, int] = {}


ENVIRONMENT = {
    "SHOP_URL": "",
    "SHOP_HOSTS": "[]",
    "SHOP_DATABASE__URL": "",
    "SHOP_REPLICA__URL": "",
    "SHOP_LIMITS": '{"a": 1}',
}
ASSIGNMENTS = {
    "url=pushed": lambda shop: setattr(shop, "url", "own"),
    'hosts=["pushed"]': lambda shop: shop.hosts.append("own"),
    "database.url=pushed": lambda shop: setattr(shop.database, "url", "own"),
    "replica:=null": lambda shop: setattr(shop.replica, "url", "own"),
    "limits.a=2": lambda shop: shop.limits.update(a=7),
    'limits={"a": 2}': lambda shop: shop.limits.update(b=7),
}
"""By push, what the application assigns there."""


@contextmanager
def running(workers, assign):
    with patch.dict(os.environ, workers.environment("one") | ENVIRONMENT):
        shop = Shop()
        live = join(shop).start()
    try:
        assert live.wait_until_ready(30)
        workers.wait_for("one", "shop")
        assign(shop)
        yield shop
    finally:
        live.close()


@pytest.mark.parametrize("push", ASSIGNMENTS)
def test_an_overridden_push_and_its_unset_change_nothing(ann, workers, push):
    with running(workers, ASSIGNMENTS[push]) as shop:
        expected = shop.model_dump()
        assert "0 of 1" in ann.run("push", "shop", push).output
        assert shop.model_dump() == expected
    with running(workers, ASSIGNMENTS[push]) as shop:
        ann.type("unset", "shop", push.partition("=")[0].rstrip(":"))
        assert shop.model_dump() == expected


def test_the_notes_name_the_application_as_the_source_of_its_value(ann, workers):
    with running(workers, ASSIGNMENTS["url=pushed"]):
        for command in ("push shop url=pushed", "push shop url=other --dry-run", "status"):
            assert "the application" in ann.run(*command.split()).output


def test_a_push_still_replaces_an_assignment_beside_a_local_value(ann, workers):
    with running(workers, lambda shop: setattr(shop, "database", Database(url="own", pool=5))) as shop:
        ann.run("push", "shop", "database.url=pushed", "database.pool=9")
        assert shop.database == Database(url="own", pool=9)
