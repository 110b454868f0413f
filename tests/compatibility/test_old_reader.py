"""Whatever happened to a fleet, the first release reads the same values from the broker as this one."""

import json
import subprocess
import sys
from base64 import b64encode
from typing import Any
from unittest.mock import patch

from tars_settings.protocol.legacy.entry_encoding import is_entry
from tests.simulator import storm
from tests.simulator.__main__ import KINDS
from tests.simulator.fleet import FLEET_KEY, shortcuts
from tests.simulator.storm import Storm
from tests.simulator.world import SERVICE, TOPICS
from tests.support.old_release import OldRelease

READER = """
import json, sys
from base64 import b64decode
from tars_settings.protocol.crypto import FleetKey
from tars_settings.protocol.merge import merge
from tars_settings.protocol.names import Topics, scopes_of
from tars_settings.protocol.store import JournalStore

fleet = json.load(sys.stdin)
results = []
for worker in fleet["workers"]:
    place = fleet["service"], worker["name"]
    store = JournalStore(FleetKey.parse(fleet["key"]), Topics(fleet["prefix"]), scopes_of(*place))
    store.load({topic: b64decode(payload) for topic, payload in worker["messages"].items()})
    results.append(merge(store.assignments(*place)))
print(json.dumps(results))
"""
STORMS = 40
PLAIN_KEYS = tuple(key for key in storm.KEYS if not is_entry(key))
"""Those that the first release knows: operators write no others while it has workers."""


def describe_workers(seed: int) -> list[dict[str, Any]]:
    """Return the settings of the workers after a storm, and the messages on their brokers."""
    run = KINDS.get(seed % 10, Storm)(seed)
    run.run()
    return [
        {
            "name": worker.name,
            "settings": worker.settings,
            "messages": {topic: b64encode(payload).decode() for topic, payload in worker.broker.retained.items()},
        }
        for worker in run.fleet.workers
    ]


def test_after_a_storm_the_first_release_reads_the_same_values(old: OldRelease) -> None:
    with shortcuts(), patch.object(storm, "KEYS", PLAIN_KEYS):
        workers = [worker for seed in range(STORMS) for worker in describe_workers(seed)]
    fleet = {"key": str(FLEET_KEY), "prefix": TOPICS.prefix, "service": SERVICE, "workers": workers}
    command = [sys.executable, "-c", READER]
    output = subprocess.run(command, **old.python_options({}), input=json.dumps(fleet), capture_output=True, check=True)
    # A hostile writer can publish more values of `evil` than peers keep.
    seen = [settings | {"evil": 0} for settings in json.loads(output.stdout)]
    assert seen == [worker["settings"] | {"evil": 0} for worker in workers]
