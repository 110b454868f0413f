"""`check`: whether the next release of a program accepts the values of the fleet."""

from collections.abc import Iterator
from typing import Annotated

from tars_settings.cli.arguments import Argument
from tars_settings.cli.output import Result


def check(
    classes: Annotated[list[str], Argument("MODULE:CLASS", "Settings classes of a release, such as app.config:Stt.")],
) -> Iterator[Result]:
    """Show whether a release accepts the values of the fleet, before you deploy it.

    Exit with 1 if a worker would refuse a value or not start, and with 4 if it would only lose a value.

    Example: tars-settings check app.config:SttSettings
    """
    from tars_settings.cli.compat_report import check_classes  # `--help` needs only the text above

    yield from check_classes(classes)
