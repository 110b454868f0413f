"""Runs the manual's recipe "Migrate from Docker Compose" as it is printed."""

import os
import re
import subprocess
import sys
import textwrap
from pathlib import Path

from tests.docs.reader import DOCS

DOCKER = 'docker() { shift 4; "$@"; }\n'
"""Runs the command of `docker compose exec -T SERVICE` on this host."""


def export_container(variables: dict[str, str], directory: Path) -> list[str]:
    """Export a container that has these variables and `PATH`, and return the options that push the result."""
    recipe = (DOCS / "library/migration.rst").read_text(encoding="utf-8").partition("Migrate from Docker Compose\n")[2]
    script = textwrap.dedent(re.search(r"code-block:: sh\n\n((?:   .*\n)+)", recipe)[1])
    option, file = re.search(r"``tars-settings push stt ([^`]+)``", recipe)[1].split()
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    subprocess.run(["sh", "-ec", DOCKER + script], env=variables | {"PATH": path}, cwd=directory, check=True)
    return [option, str(directory / file)]
