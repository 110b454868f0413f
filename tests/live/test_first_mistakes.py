"""A common mistake in an application is answered with what to write."""

import pytest

from tars_settings import Settings, join
from tars_settings.testing import override


class App(Settings, service="app"):
    rate: int = 1


@pytest.mark.parametrize("arguments", [["rate"], ["rate", print]])
def test_on_change_needs_the_function_first(arguments):
    with join(App) as live, pytest.raises(TypeError, match=r"write live\.on_change\(function"):
        live.on_change(*arguments)


def test_override_needs_the_class():
    with pytest.raises(TypeError, match=r"write override\(App"), override(App(), rate=2):
        pass


def test_answers_belongs_in_the_model_config():
    with pytest.raises(TypeError, match=r"SettingsConfigDict\(answers=False\)"):

        class Quiet(App, answers=False):
            pass
