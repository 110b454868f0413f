"""The names under which pydantic-settings records the values of each source, and which of those sources are secret."""

from collections import Counter
from collections.abc import Iterable
from typing import Any

import pydantic_settings
from pydantic_settings import PydanticBaseSettingsSource

_SECRET_CLASS_NAMES = (
    "SecretsSettingsSource",
    "NestedSecretsSettingsSource",
    "AWSSecretsManagerSettingsSource",
    "AWSSystemsManagerSettingsSource",
    "AzureKeyVaultSettingsSource",
    "GoogleSecretManagerSettingsSource",
)
# Look the classes up by name, because older versions of pydantic-settings lack some of them.
_SECRET_CLASSES = tuple(
    getattr(pydantic_settings, name) for name in _SECRET_CLASS_NAMES if hasattr(pydantic_settings, name)
)


def make_names_unique(sources: Iterable[Any]) -> None:
    """Rename the second and later sources of one class, as in `EnvSettingsSource 2`.

    pydantic-settings records values by source name, so the second source's values would replace those of the first.
    """
    counts = Counter[str]()
    for source in sources:
        name = _name_of(source)
        counts[name] += 1
        if counts[name] > 1 and isinstance(source, PydanticBaseSettingsSource):
            vars(source)["__name__"] = f"{name} {counts[name]}"


def find_secret_sources(sources: Iterable[Any]) -> frozenset[str]:
    """Return the names of the secrets directories and secret managers among some sources, including subclasses."""
    return frozenset(_name_of(source) for source in sources if isinstance(source, _SECRET_CLASSES))


def _name_of(source: Any) -> str:
    return getattr(source, "__name__", type(source).__name__)
