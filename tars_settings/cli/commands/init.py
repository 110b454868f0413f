"""`init`: a new fleet."""

from typing import Annotated

from tars_settings.cli.arguments import Argument, Option
from tars_settings.cli.commands.keys import LOGIN_NOTE
from tars_settings.cli.output import Result
from tars_settings.fleet.create import create_fleet


def init(
    broker: Annotated[str, Argument("URL", "The MQTT broker.")] = "mqtt://localhost:1883",
    worker_broker: Annotated[
        str, Option("--worker-broker", "The URL for workers, if they log in as another user.", "URL", allow_empty=True)
    ] = "",
) -> Result:
    """Create a fleet, and show the variables that its workers need.

    Example: tars-settings init mqtt://localhost
    """
    fleet = create_fleet(broker, worker_broker or None)
    return Result(
        fleet,
        [
            "The fleet is ready. Set these variables for all of its workers:",
            "",
            *(f"{name}={value}" for name, value in fleet.environment.items()),
            "",
            "These files contain your own keys:",
            "",
            *(f"{file}: {purpose}" for file, purpose in fleet.files.items()),
        ],
        [] if (worker_broker or broker) in fleet.environment.values() else [LOGIN_NOTE],
    )
