"""What the parsers of arguments and files return."""

from collections.abc import Sequence
from typing import Any, NamedTuple

from tars_settings.fleet.push import Caution


class Parsed(NamedTuple):
    """Values by key, and what may have been misread or skipped. The plan of a push cannot tell that from the values."""

    values: dict[str, Any]
    cautions: Sequence[Caution] = ()
