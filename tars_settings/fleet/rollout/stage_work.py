"""What a stage has tested, as numbers and as the text that every display shows."""

from msgspec import Struct

from tars_settings.protocol.query import PROBES, Tally

_IRREGULAR_ENDINGS = ("ies", "hes", "ses", "xes", "ss", "us")


class StageWork(Struct, frozen=True):
    """The work that began under a canary stage's values, on the hosts that were queried when a bake time ended."""

    scope: str
    subjects: dict[str, Tally]
    """The outcomes by subject, such as `requests`. Empty if those hosts count no work."""
    counted_hosts: int
    """How many hosts have reported counts."""
    hosts: int
    """How many hosts use the stage's values."""

    @property
    def lacks_traffic(self) -> bool:
        """Whether the workers count their work, but none has succeeded or failed. Health probes are no traffic."""
        traffic = [tally for subject, tally in self.subjects.items() if subject != PROBES]
        return bool(self.subjects) and not any(tally.succeeded or tally.failed for tally in traffic)


def format_work(work: StageWork) -> str:
    """Return what a stage has tested, such as `412 requests, 0 failed`."""
    if not work.subjects:
        return "no work counted"
    parts = []
    for subject, tally in work.subjects.items():
        if tally.failed or (tally.total and subject != PROBES):
            parts.append(_format_tally(subject, tally))
    sample = f" ({work.counted_hosts:,} of {work.hosts:,} hosts counted)" if work.counted_hosts < work.hosts else ""
    return ("; ".join(parts) or "no traffic") + sample


def _format_tally(subject: str, tally: Tally) -> str:
    if tally.total == 1 and not subject.endswith(_IRREGULAR_ENDINGS):
        subject = subject.removesuffix("s")
    cancelled = f", {tally.cancelled:,} cancelled" if tally.cancelled else ""
    return f"{tally.total:,} {subject}, {tally.failed:,} failed{cancelled}"
