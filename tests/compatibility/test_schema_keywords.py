"""An upgrade adds keywords to the schema of an unchanged class, and nobody takes them for a change."""

import inspect
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compatibility.container_settings import Gateway
from tests.compatibility.released_fleet import ReleasedFleet
from tests.compatibility.releases import on_releases
from tests.support.command_line import Person
from tests.support.history import VERSIONS
from tests.support.old_release import OldRelease, OldWorker

WITHOUT_KEYWORDS = [version for version in VERSIONS if int(version.split(".")[1]) < 14]

pytestmark = on_releases(WITHOUT_KEYWORDS[-1:])


@pytest.fixture
def old_worker(old: OldRelease, fleet: ReleasedFleet) -> Iterator[OldWorker]:
    with old.start_worker(Gateway, fleet.workers.environment("attic") | {"GATEWAY_TOKEN": "sesame"}) as worker:
        fleet.workers.wait_for("attic", "gateway")
        yield worker


@pytest.fixture
def _importable_class(old: OldRelease, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let `check` of both releases import the class. The old release runs in its own directory."""
    shutil.copy(inspect.getfile(Gateway), old.directory)
    monkeypatch.syspath_prepend(Path(__file__).parent)


@pytest.mark.usefixtures("_importable_class")
@pytest.mark.parametrize("is_old", [True, False], ids=["old operator", "new operator"])
def test_a_mixed_fleet_raises_no_alarm(
    old: OldRelease, old_worker: OldWorker, fleet: ReleasedFleet, tmp_path: Path, is_old: bool
) -> None:
    release = old if is_old else Person
    fleet.workers.join("cellar", Gateway, GATEWAY_TOKEN="sesame")
    fleet.ann.type("push", "gateway", "retries=2")
    file = tmp_path / "fleet.yaml"
    file.write_text("gateway: {retries: 2, clients: [web], backends: {eu: {weight: 2}}}")

    assert "2 online, 0 with problems" in release.type(fleet.ann, "status", "gateway")
    assert "accepts the values" in release.type(fleet.ann, "check", "container_settings:Gateway")
    preview = release.type(fleet.ann, "apply", file, "--dry-run", "--strict", exit_code=4)
    assert "2 of 2 workers would get the full change" in preview
    assert "!" not in preview


def test_a_default_is_computed_while_an_old_worker_runs(old_worker: OldWorker, fleet: ReleasedFleet) -> None:
    fleet.workers.join("cellar", Gateway, GATEWAY_TOKEN="sesame")
    assert "computed" in fleet.ann.type("list", "gateway", "clients")
    assert fleet.ann.read("list", "gateway", "clients")[0]["outliers"] == []


def test_strict_refuses_no_field_in_a_dict_that_an_old_worker_may_read(
    old_worker: OldWorker, fleet: ReleasedFleet
) -> None:
    push = ("push", "gateway", 'backends={"eu":{"wieght":2}}', "--strict", "--dry-run")
    assert "wieght'" not in fleet.ann.type(*push)
    fleet.workers.join("cellar", Gateway, GATEWAY_TOKEN="sesame")
    assert "wieght'" not in fleet.ann.type(*push)
