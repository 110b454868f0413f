"""`status --prometheus`: fleet health in the Prometheus text exposition format."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from tars_settings.cli.terminal.output import Result
from tars_settings.fleet.snapshot import FleetSnapshot

METRICS = {
    "fleet_problems": "Number of problems with the broker or the fleet's messages",
    "view_is_partial": "Whether a per-service fleet key hides the other services",
    "worker_online": "Whether a worker is connected to the broker",
    "worker_problems": "Number of problems on a worker, such as rejected or stale values and failed health checks",
    "worker_forged_messages": "Forged or corrupt messages that a worker has received, rounded down to a power of two",
    "push_timestamp_seconds": "Time of the last push to a service, a group or a worker",
}
"""The help text by metric name, without the `tars_settings_` prefix. No metric exposes a setting's value."""


def format_metrics(
    snapshot: FleetSnapshot, service: str, problems: Sequence[str], *, is_partial: bool = False
) -> Result:
    """Return all metrics, with exit code 0 even if workers have problems. *problems* are the fleet-wide ones."""
    samples = list(_read_samples(snapshot, service, problems, is_partial=is_partial))
    lines = []
    for metric, meaning in METRICS.items():
        lines += [f"# HELP tars_settings_{metric} {meaning}", f"# TYPE tars_settings_{metric} gauge"]
        lines += [_to_line(sample) for sample in samples if sample["metric"] == metric]
    return Result(samples, [line.encode() for line in lines])


def _read_samples(
    snapshot: FleetSnapshot, service: str, problems: Sequence[str], *, is_partial: bool
) -> Iterator[dict[str, Any]]:
    def sample(metric: str, value: int, **labels: str) -> dict[str, Any]:
        return {"metric": metric, "labels": labels, "value": value}

    yield sample("fleet_problems", len(problems))
    yield sample("view_is_partial", int(is_partial))
    for worker in snapshot.workers(service):
        labels = {"service": worker.service, "worker": worker.name, "groups": ",".join(worker.status.groups)}
        yield sample("worker_online", int(worker.is_online), **labels)
        yield sample("worker_problems", len(snapshot.find_problems(worker)), **labels)
        yield sample("worker_forged_messages", worker.status.forged, **labels)
    for scope in snapshot.scopes(service):
        for push in snapshot.history(scope)[:1]:
            yield sample("push_timestamp_seconds", push.at, scope=scope)


def _to_line(sample: Mapping[str, Any]) -> str:
    labels: Iterable[str] = (f'{name}="{_escape(text)}"' for name, text in sample["labels"].items())
    return f"tars_settings_{sample['metric']}{{{','.join(labels)}}} {sample['value']}"


def _escape(text: str) -> str:
    """Escape a label value. Worker names are untrusted, because any member of the fleet can choose one."""
    return text.replace("\\", r"\\").replace("\n", r"\n").replace('"', r"\"")
