"""`demo`: a fleet in one process."""

import time
from collections.abc import Iterator

from tars_settings.cli.output import Result, is_interactive


def demo() -> Iterator[Result]:
    """Watch five workers follow changes. This takes half a minute and needs no broker.

    Example: tars-settings demo
    """
    from tars_settings.cli.demo_scenario import play  # `--help` needs only the text above

    for result in play():
        yield result
        if is_interactive():
            time.sleep(1)  # to read it
