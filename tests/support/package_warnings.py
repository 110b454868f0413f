"""Turn warnings that originate in `tars_settings` into errors, in this process and in its subprocesses.

ResourceWarning is exempt. Python attributes it to whichever code is running when the garbage collector finds the leak.
"""

import os
from pathlib import Path

import pytest

import tars_settings

PACKAGE = Path(tars_settings.__file__).parent


def fail_on_package_warnings(config: pytest.Config) -> None:
    """Install the filters for all tests, and for every Python process that inherits their environment."""
    config.addinivalue_line("filterwarnings", r"error:::tars_settings(\.|$)")
    config.addinivalue_line("filterwarnings", "default::ResourceWarning")
    # PYTHONWARNINGS only matches whole module names.
    paths = (path.relative_to(PACKAGE.parent).with_suffix("") for path in sorted(PACKAGE.rglob("*.py")))
    filters = [f"error:::{'.'.join(path.parts).removesuffix('.__init__')}" for path in paths]
    inherited = filter(None, os.environ.get("PYTHONWARNINGS", "").split(","))
    os.environ["PYTHONWARNINGS"] = ",".join(dict.fromkeys([*inherited, *filters, "ignore::ResourceWarning"]))
