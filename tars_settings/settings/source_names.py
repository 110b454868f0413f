"""The names under which pydantic-settings records the values of each source, and which of those sources are secret."""

from collections import Counter
from collections.abc import Iterable
from typing import Any

from pydantic_settings import (
    AWSSecretsManagerSettingsSource,
    AWSSystemsManagerSettingsSource,
    AzureKeyVaultSettingsSource,
    GoogleSecretManagerSettingsSource,
    NestedSecretsSettingsSource,
    PydanticBaseSettingsSource,
    SecretsSettingsSource,
)

_SECRET_CLASSES = (
    SecretsSettingsSource,
    NestedSecretsSettingsSource,
    AWSSecretsManagerSettingsSource,
    AWSSystemsManagerSettingsSource,
    AzureKeyVaultSettingsSource,
    GoogleSecretManagerSettingsSource,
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
