"""`assert_linear` gives the same verdict whichever tests ran before it."""

import pytest

from tars_settings.protocol.names import keys_above
from tests.growth.lines import assert_linear


def create_keys(count):
    return [f"tenants.t{number}.rate" for number in range(count)]


@pytest.fixture(autouse=True, params=[0, 11, 82, 101])
def cache_keys_like_an_earlier_test(request):
    keys_above.cache_clear()
    for key in create_keys(request.param):
        keys_above(key)


def test_linear_work_passes():
    def prepare(count):
        keys = create_keys(count)
        return lambda: [keys_above(key) for key in keys]

    assert_linear(prepare, 10)


def test_quadratic_work_fails():
    def prepare(count):
        keys = create_keys(count)
        return lambda: [keys_above(key) for key in keys * count]

    with pytest.raises(AssertionError, match="the work is not linear"):
        assert_linear(prepare, 10)
