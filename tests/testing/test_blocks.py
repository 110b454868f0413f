"""`override` as a decorator of test classes, fixtures and generators."""

import asyncio
import unittest
import warnings
from contextlib import ExitStack, asynccontextmanager

import pytest
from pydantic_settings import BaseSettings

from tars_settings import Settings
from tars_settings.testing import override


class App(Settings):
    rate: int = 1
    volume: int = 1


@pytest.fixture
def anyio_backend():
    return "asyncio"


def test_every_kind_of_test_in_a_class_runs_with_the_values():
    rates = []

    class Base(unittest.IsolatedAsyncioTestCase):
        def test_inherited(self):
            rates.append(App().rate)

    @override(App, rate=7)
    class Tests(Base):
        test_data = (1, 2)

        async def test_async(self):
            await asyncio.sleep(0)
            rates.append(App().rate)

        @staticmethod
        def test_static():
            rates.append(App().rate)

        @classmethod
        def test_of_the_class(cls):
            rates.append(App().rate)

    for class_ in (Tests, Base):
        assert unittest.defaultTestLoader.loadTestsFromTestCase(class_).run(unittest.TestResult()).wasSuccessful()
    assert rates == [7, 7, 7, 7, 1]
    assert Tests.test_data == (1, 2)


@override(App, rate=7)
class TestPytestClass:
    @pytest.mark.parametrize("rate", [7])
    def test_a_method_keeps_its_marks_and_fixtures(self, rate, tmp_path):
        assert (App().rate, tmp_path.is_dir()) == (rate, True)

    @pytest.mark.anyio
    async def test_an_async_method_has_the_values(self):
        assert App().rate == 7


def test_a_method_wins_over_its_class_and_a_class_over_its_base():
    @override(App, rate=2, volume=2)
    class Base:
        def test_plain(self):
            return App().rate, App().volume

        @override(App, rate=4)
        def test_decorated(self):
            return App().rate

    @override(App, rate=3)
    class Derived(Base):
        pass

    assert (Base().test_plain(), Derived().test_plain(), Derived().test_decorated()) == ((2, 2), (3, 2), 4)


@pytest.fixture
@override(App, rate=7)
def rate():
    yield App().rate
    assert App().rate == 7


@pytest.fixture
@override(App, rate=8)
async def async_rate():
    yield App().rate
    assert App().rate == 8


def test_the_values_of_a_fixture_last_through_the_test(rate):
    assert rate == App().rate == 7


@pytest.mark.anyio
async def test_the_values_of_an_async_fixture_last_through_the_test(async_rate):
    assert async_rate == App().rate == 8


@pytest.mark.anyio
async def test_an_async_generator_receives_errors_and_ends_the_override():
    @asynccontextmanager
    @override(App, rate=7)
    async def translating():
        try:
            yield
        except KeyError:
            raise ValueError(App().rate) from None

    with pytest.raises(ValueError, match="7"):
        async with translating():
            raise KeyError
    assert App().rate == 1


def test_a_plain_pydantic_class_gets_a_warning():
    class Plain(BaseSettings):
        rate: int = 1

    with pytest.warns(RuntimeWarning, match="no effect on Plain") as caught, override(Plain, rate=2):
        assert Plain().rate == 1
    assert [warning.filename for warning in caught] == [__file__]


def test_the_base_class_of_a_framework_gets_no_warning():
    class Framework(BaseSettings):
        rate: int = 1

    class Shop(Settings, Framework):
        pass

    with warnings.catch_warnings(action="error"), override(Framework, rate=2):
        assert Shop().rate == 2


def test_a_block_that_ends_early_leaves_the_override_of_a_later_one():
    class Shop(Settings):
        rate: int = 1
        database: str = "real"

    settings, module_fixture = Shop(), ExitStack()
    module_fixture.enter_context(override(Shop, rate=2))
    with override(Shop, database="test"):
        module_fixture.close()
        assert (settings.rate, settings.database) == (1, "test")
    assert (settings.rate, settings.database) == (1, "real")
