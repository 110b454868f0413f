"""Large fleets for the web UI: one real worker per site, whose status many simulated workers repeat."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Literal

from msgspec.structs import replace
from pydantic import Field, SecretStr

from tars_settings import Settings
from tars_settings.protocol.crypto import Cipher
from tars_settings.protocol.events import Publish
from tars_settings.protocol.names import Topics
from tars_settings.protocol.status import encode_status
from tars_settings.testing import InMemoryFleet
from tests.support.waiting import wait_until

SITES = ("berlin", "hamburg", "lyon", "madrid", "oslo", "porto", "turin", "vienna")


class GatewaySettings(Settings, service="gateway", env_prefix="GATEWAY_"):
    log_level: Literal["TRACE", "DEBUG", "INFO"] = "INFO"
    poll_s: int = Field(default=60, ge=1, description="Seconds between two readings")
    batch_size: int = 50
    compress: bool = True
    upload_url: str = "https://upload.example/v1"
    token: SecretStr | None = None


class Crowd:
    """Gateways named `<site>-<number>`, each in the group of its site. Without sites, `pi-<number>` in no group."""

    def __init__(self, fleet: InMemoryFleet, workers: int, sites: Sequence[str]) -> None:
        self.fleet = fleet
        self.per_site = workers // (len(sites) or 1)
        self.leaders = {
            site or "pi": fleet.join(GatewaySettings, instance=f"{site or 'pi'}-0", groups=[site] if site else [])
            for site in sites or [""]
        }
        """The real worker of each site."""

    def push(self, scope: str, values: dict[str, object], **options: object) -> None:
        """Push without waiting for the simulated workers, which acknowledge only in `report`."""
        self.fleet.push(scope, values, **{"force": True, "timeout_s": 0, "by": "ann", **options})

    def report(self, *names: str, **changes: object) -> None:
        """Let all simulated workers, or the named ones, report their site's status with *changes*."""
        self.fleet.settle()
        topics = Topics(self.fleet.config.prefix)
        cipher = Cipher(self.fleet.config.fleet_key, topics)
        known = {worker.process: worker.status for worker in self.fleet.workers("gateway")}
        names = names or [f"{site}-{number}" for site in self.leaders for number in range(1, self.per_site)]
        statuses = {name: replace(known[f"{name.rpartition('-')[0]}-0"], run=name, **changes) for name in names}
        for name, status in statuses.items():
            topic = topics.status("gateway", name)
            self.fleet.broker.publish(Publish(topic, cipher.encrypt(topic, encode_status(status))))
        wait_until(lambda: statuses.items() <= {it.process: it.status for it in self.fleet.workers("gateway")}.items())


@contextmanager
def incident(workers: int = 200, sites: Sequence[str] = SITES) -> Iterator[Crowd]:
    """Yield a fleet in which the site porto reports a full disk after a push of log_level=TRACE, among other pushes."""
    with InMemoryFleet() as fleet:
        crowd = Crowd(fleet, workers, sites)
        crowd.push("gateway", {"poll_s": 30}, reason="Fresher data")
        crowd.push("gateway@oslo", {"poll_s": 120}, reason="Satellite link", by="ben")
        crowd.push("gateway@porto", {"log_level": "TRACE"}, reason="Debugging a sensor")
        crowd.push("gateway@lyon", {"poll_s": 10, "batch_size": 400}, reason="Audit", by="ben")
        crowd.push("gateway", {"compress": False}, reason="CPU is short")
        crowd.leaders["porto"].set_problem("disk", "almost full")
        crowd.report()
        yield crowd


def grouped_thousands():
    """Return the incident with 3,000 workers in 40 groups."""
    return incident(3000, (*SITES, *(f"site{number:02}" for number in range(32))))


@contextmanager
def ungrouped_thousands() -> Iterator[Crowd]:
    """Yield 3,000 workers in no group: one has a problem, one has lost its connection, and one has an override."""
    with InMemoryFleet() as fleet:
        crowd = Crowd(fleet, 3000, ())
        crowd.push("gateway", {"poll_s": 30}, reason="Fresher data")
        crowd.push("gateway@pi-0", {"batch_size": 400}, reason="Load test")
        crowd.report()
        crowd.report("pi-2999", state="degraded", problems=("fan: stuck",))
        crowd.report("pi-17", state="offline", at=0, problems=("the connection was lost",))
        yield crowd
