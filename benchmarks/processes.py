"""What whole processes cost their host: starts, commands, memory, and a worker that waits."""

import os
import subprocess
import sys
import time
from contextlib import closing
from functools import partial
from importlib.util import find_spec
from itertools import count
from pathlib import Path
from resource import RUSAGE_CHILDREN, getrusage

from benchmarks.measuring import Cost, Samples, Workers, measure_time, take_turns
from benchmarks.systems import KEY, SERVICE, TarsSettings, keys
from tars_settings import Fleet, join
from tars_settings.protocol.peer import CATCH_UP_INTERVAL_S

_CLASS = """
import os, time
from pydantic import create_model
from {} import {base}
Model = create_model("Model", __base__={base}, {} **{{f"setting_{{n:04}}": (int, 0) for n in range(50)}})
"""
PLAIN = _CLASS.format("pydantic_settings", "", base="BaseSettings")
OURS = _CLASS.format("tars_settings", f"__cls_kwargs__={{'service': '{SERVICE}'}},", base="Settings")
STARTS = {
    "pydantic-settings": f"{PLAIN}print(Model().{KEY})",
    "tars-settings": f"{OURS}print(Model().{KEY})",
    "dynamic-config-py": f"""{PLAIN}
from dynamic_config import DynamicConfig
print(DynamicConfig(Model, key="settings").file(os.environ["FILE"]).init_and_current().{KEY})
""",
}
_PRINT_MEMORY = """
time.sleep(1)
print(sum(int(line.split()[1]) for line in open("/proc/self/smaps_rollup") if line.startswith("Private_")))
"""
WORKERS = {
    "pydantic-settings and paho": f"""{PLAIN}
from paho.mqtt.client import Client
from paho.mqtt.enums import CallbackAPIVersion
settings, client = Model(), Client(CallbackAPIVersion.VERSION2)
client.connect("127.0.0.1", int(os.environ["PORT"]))
client.loop_start()
{_PRINT_MEMORY}""",
    "tars-settings": f"""{OURS}
import tars_settings
live = tars_settings.join(Model).start()
live.wait_until_ready()
{_PRINT_MEMORY}""",
}
COMMAND = str(Path(sys.executable).with_name("tars-settings"))
TAB = {
    "_TARS_SETTINGS_COMPLETE": "complete_bash",
    "COMP_WORDS": f"tars-settings\npush\n{SERVICE}\n",
    "COMP_CWORD": "3",
}
"""What bash sets when a person presses the Tab key after the name of the service."""


def run(*arguments: str) -> Cost:
    """Return the time of Python in a new process."""
    command = partial(subprocess.run, [sys.executable, *arguments], check=True, stdout=subprocess.DEVNULL)
    return measure_time(command, lambda: sum(getrusage(RUSAGE_CHILDREN)[:2]))


def measure_starts(directory: Path, rounds: int) -> Samples:
    """Return the time of whole processes that read 50 settings without a network."""
    file = directory / "settings.toml"
    with closing(TarsSettings(directory)) as system:
        os.environ |= system.fleet.environment | {"FILE": str(file)}
    file.write_text("[settings]\n" + "".join(f"{key} = 1\n" for key in keys(50)))
    cases = {name: partial(run, "-c", code) for name, code in STARTS.items()}
    if not find_spec("dynamic_config"):
        del cases["dynamic-config-py"]
    return take_turns(cases, rounds)


def measure_answers(directory: Path, rounds: int) -> Samples:
    """Return the time of `Fleet.push`, which waits for the answer of one worker."""
    values = count(2)
    with closing(TarsSettings(directory)) as system, closing(Workers(system, 1)) as worker:
        worker.wait()
        system.set_environment("laptop")
        with Fleet() as fleet:
            push = partial(measure_time, lambda: fleet.push(SERVICE, {KEY: next(values)}))
            return take_turns({"tars-settings": push}, rounds)


def measure_command(directory: Path, rounds: int, line: str) -> Samples:
    """Return the time of a command as a person types it, and of Python without any program."""
    values = count(2)
    with closing(TarsSettings(directory)) as system, closing(Workers(system, 1)) as worker:
        worker.wait()
        system.set_environment("laptop")
        if line == "TAB":
            os.environ |= TAB
        cases = {
            "tars-settings": lambda: run(COMMAND, *line.replace("VALUE", str(next(values))).split()),
            "bare interpreter startup": partial(run, "-c", "pass"),
        }
        return take_turns(cases, rounds)


def measure_memory(directory: Path, rounds: int) -> Samples:
    """Return the megabytes that belong to a worker process alone."""
    with closing(TarsSettings(directory)) as system:
        system.set_environment("pi-3")
        os.environ["PORT"] = str(system.broker.port)

        def measure(code: str) -> Cost:
            return {"memory": int(subprocess.check_output([sys.executable, "-c", code])) / 1024}

        return take_turns({name: partial(measure, code) for name, code in WORKERS.items()}, rounds)


def measure_idle(directory: Path, idle_s: int) -> Samples:
    """Return what a worker uses in each second without changes, and what it receives for a push."""
    with closing(TarsSettings(directory)) as system:

        def usage() -> Cost:
            time.sleep(3)  # The broker updates its counters every second.
            bytes_ = {name[18:]: int(text) for name, text in system.broker.retained("$SYS/broker/bytes/#").items()}
            files = dict(line.split(": ") for line in Path("/proc/self/io").read_text().splitlines())
            written = int(files["write_bytes"]) - int(files["cancelled_write_bytes"])
            return {"processor": 100 * time.process_time(), "network": sum(bytes_.values()), "disk": written} | bytes_

        system.set_environment("pi-3")
        start = usage()
        with join(system.model) as live:
            live.wait_until_ready()
            ready = usage()
            time.sleep(idle_s)
            end = usage()
            system.prepare(2)()
            push = usage()
    # Every ten minutes a worker reads everything again. That costs no more than to join, and changes no file.
    again = {name: (ready[name] - start[name]) / CATCH_UP_INTERVAL_S for name in ("processor", "network")}
    cost = {name: again.get(name, 0) + (end[name] - ready[name]) / idle_s for name in ("processor", "network", "disk")}
    return {"tars-settings": [cost | {"push": push["sent"] - end["sent"]}]}
