"""mypy reports an ignore comment that is not needed, so these imports must be errors."""

from tars_settings import jion  # type: ignore[attr-defined]
from tars_settings.testing import overide  # type: ignore[attr-defined]

__all__ = ["jion", "overide"]
