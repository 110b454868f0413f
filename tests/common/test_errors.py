"""The text and the attributes of exceptions."""

import pytest

from tars_settings.errors import NotReady, ObjectionError, TarsSettingsError


def test_an_error_reads_as_its_message_followed_by_its_hint() -> None:
    error = TarsSettingsError("it failed", "Retry", separator=". ")
    assert (str(error), error.message, error.hint) == ("it failed. Retry", "it failed", "Retry")
    assert str(TarsSettingsError("it failed", "retry")) == "it failed: retry"
    assert str(TarsSettingsError("it failed")) == "it failed"


def test_an_objection_reads_as_its_message_for_a_shell_if_it_has_one() -> None:
    error = ObjectionError("use [1]", "retry", shell_message="use '[1]'")
    assert (str(error), error.message, error.hint) == ("use '[1]': retry", "use [1]", "retry")
    assert str(ObjectionError("use [1]")) == "use [1]"


def test_a_placeholder_gives_its_advice_for_any_attribute() -> None:
    with pytest.raises(AttributeError, match=r"^open it first$"):
        _ = NotReady("open it first").anything
