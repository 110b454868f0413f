"""`init`: creates a fleet."""

from tars_settings.cli.command import argument, command, option
from tars_settings.cli.terminal.output import Result
from tars_settings.cli.views.common import LOGIN_NOTE
from tars_settings.fleet.create import create_fleet


@command("init", example="tars-settings init mqtt://localhost")
@argument("broker", metavar="URL", default="mqtt://localhost:1883", help="The URL of the MQTT broker.")
@option(
    "--worker-broker",
    metavar="URL",
    default="",
    allow_empty=True,
    help="The broker URL for workers, if they use different credentials.",
)
def init(broker: str, worker_broker: str) -> Result:
    """Create a fleet, and return the environment variables for its workers."""
    fleet = create_fleet(broker, worker_broker or None)
    return Result(
        fleet,
        [
            "The fleet is ready. Set these environment variables on every worker:",
            "",
            *(f"{name}={value}" for name, value in fleet.environment.items()),
            "",
            "These files contain your own keys:",
            "",
            *(f"{file}: {purpose}" for file, purpose in fleet.files.items()),
        ],
        [] if (worker_broker or broker) in fleet.environment.values() else [LOGIN_NOTE],
    )
