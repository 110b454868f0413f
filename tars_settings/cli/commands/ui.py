"""`ui`: the local page."""

from typing import Annotated

import tars_settings
from tars_settings.cli.arguments import Option, UsageError
from tars_settings.cli.output import Result


def ui(
    port: Annotated[int, Option("--port", "The port of the page. 0 chooses a free one.", "PORT")] = 0,
    browser: Annotated[bool, Option("--browser/--no-browser", "Open the page in a browser.")] = True,
) -> Result:
    """Open a page with all settings and workers in your browser.

    Example: tars-settings ui
    """
    from tars_settings.ui.server import serve  # its libraries are an extra

    if port not in range(65536):
        raise UsageError(f"--port must be from 0 to 65535, not {port}")
    with tars_settings.Fleet() as fleet:
        serve(fleet, port, browser)
    return Result(None)
