"""Workers and operators run in the containers that the documentation describes."""

import re
import subprocess
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NamedTuple

import pytest
import yaml

from tests.docs.reader import DOCS
from tests.support.brokers import Mosquitto
from tests.support.containers import container
from tests.support.fleets import BrokerFleet

WORKER = """
from tars_settings import Settings, join

class WebSettings(Settings, service="web"):
    volume: int = 5

with join(WebSettings) as live:
    print(live.wait_until_ready(60), flush=True)
    input()
print(live.current.volume, WebSettings().volume, *live.status.problems, flush=True)
"""


class Deployment(NamedTuple):
    """How a container runs."""

    user_id: int
    variables: Mapping[str, str]
    volume: str
    """The only directory that can be written."""
    volume_mode: str
    """Who owns it, as options of `mount`."""


def read_compose_file() -> Deployment:
    worker = yaml.safe_load((DOCS / "examples/compose.yaml").read_text())["services"]["stt-worker"]
    assert worker["read_only"]
    (volume,) = (mount.split(":")[1] for mount in worker["volumes"])
    # A new volume belongs to the owner of the directory that it covers.
    (owner,) = re.findall(rf"install -d -o (\d+) {volume}\n", (DOCS / "examples/Dockerfile").read_text())
    return Deployment(int(worker["user"]), worker["environment"], volume, f"mode=755,uid={owner}")


def read_kubernetes_manifest() -> Deployment:
    *_, canary = yaml.safe_load_all((DOCS / "examples/stt-worker.yaml").read_text())
    pod = canary["spec"]["template"]["spec"]
    (worker,) = pod["containers"]
    assert worker["securityContext"]["readOnlyRootFilesystem"]
    (volume,) = (mount["mountPath"] for mount in worker["volumeMounts"] if not mount.get("readOnly"))
    variables = {variable["name"]: variable["value"] for variable in worker["env"]}
    user = pod["securityContext"]
    return Deployment(user["runAsUser"], variables, volume, f"mode=2775,gid={user['fsGroup']}")


def run_as_root() -> Deployment:
    """Return what Docker does if nothing is configured."""
    return read_compose_file()._replace(user_id=0, volume_mode="mode=755")


@pytest.mark.parametrize("read", [read_compose_file, read_kubernetes_manifest, run_as_root])
def test_a_worker_follows_and_an_operator_pushes_in_a_container(
    broker: Mosquitto, tmp_path: Path, read: Callable[[], Deployment]
) -> None:
    fleet, deployment = BrokerFleet(broker, tmp_path), read()
    # The paths of the container are below the directory of this test.
    variables = {name: f"{tmp_path}{text}" if text[0] == "/" else text for name, text in deployment.variables.items()}
    fleet_key = Path(variables["TARS_SETTINGS_FLEET_KEY"])
    writer_key = fleet_key.with_name("writer.key")
    fleet_key.parent.mkdir(parents=True)
    for path, key in {fleet_key: fleet.key, writer_key: fleet.operator().config.writer_key}.items():
        path.write_text(f"{key}\n")
        path.chmod(0o444)
    variables |= {
        "HOME": "/",
        "PATH": "/usr/sbin:/usr/bin:/sbin:/bin",
        "PYTHONPATH": str(Path(__file__).parents[2]),
        "TARS_SETTINGS_BROKER": broker.url,
        "TARS_SETTINGS_WRITER_KEY": str(writer_key),
    }
    run = container(Path(f"{tmp_path}{deployment.volume}"), deployment.volume_mode, deployment.user_id)
    start = [*run, sys.executable, "-c", WORKER]
    push = [*run, sys.executable, "-m", "tars_settings", "push", "web", "volume=6"]
    with subprocess.Popen(start, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as worker:
        assert worker.stdout
        assert worker.stdout.readline() == "True\n"
        done = subprocess.run(push, env=variables, capture_output=True, text=True, check=False)
        assert (done.stdout, done.stderr) == ("Revision 1 of web: 1 of 1 worker applied it.\n", "")
        assert worker.communicate("\n")[0] == "6 6\n", "the value is also on the volume"
