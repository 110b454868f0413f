"""A short run of tests/long/typed_texts.py."""

import re
from typing import Any

import pytest

from tests.long.typed_texts import SEVERAL_MEANINGS, TEXTS, TYPES, find_differences, find_file_differences
from tests.support.sampling import sample

TYPES_WITH_ONE_MEANING = [type_ for type_ in TYPES if not re.search(SEVERAL_MEANINGS, str(type_))]


@pytest.mark.parametrize("type_", TYPES, ids=lambda type_: re.sub(" at 0x[0-9a-f]*", "", str(type_)))
def test_a_pushed_text_means_what_it_means_in_the_environment(type_: Any) -> None:
    assert list(find_differences(type_, TEXTS)) == []


@pytest.mark.parametrize("type_", sample(TYPES_WITH_ONE_MEANING, every=3), ids=str)
def test_a_value_in_a_file_means_what_it_means_in_the_environment(type_: Any) -> None:
    assert list(find_file_differences(type_, TEXTS)) == []
