"""An operator without deployments takes pods for the processes of one host, and is still right about them."""

from tests.compatibility.releases import on_releases
from tests.support.pods import App
from tests.support.waiting import wait_until

NEXT_RELEASE = """
from pydantic import Field
from tars_settings import Settings

class Wide(Settings, service="app"):
    rate: int = Field(1, le=9)

class Narrow(Settings, service="app"):
    rate: int = Field(1, le=5)
"""


@on_releases(["0.11.0"])
def test_status_push_and_check_are_right_about_pods(old, fleet):
    def read_states(exit_code=0):
        return {
            it["worker"]: it["state"] for it in old.read(fleet.ann, "status", "app", exit_code=exit_code)["workers"]
        }

    pods = {}
    for name in "abc":
        pods[name] = fleet.workers.start(name, App, TARS_SETTINGS_DEPLOYMENT="web")
        fleet.workers.wait_for(f"web~{name}", "app")
    pods.pop("c").close()
    wait_until(lambda: not fleet.broker.retained("system/config/app/_status/web~c"))
    assert read_states() == {"app@web~a": "ready", "app@web~b": "ready"}

    result = old.read(fleet.ann, "push", "app@web", "rate=7")
    assert (result["applied"], result["offline"]) == (["app@web~a", "app@web~b"], [])
    assert [live.current.rate for live in pods.values()] == [7, 7]

    (old.directory / "next_pods.py").write_text(NEXT_RELEASE)
    old.type(fleet.ann, "check", "next_pods:Wide")
    problems = old.read(fleet.ann, "check", "next_pods:Narrow", exit_code=1)["problems"]
    assert {problem["worker"] for problem in problems} == {"app@web~a", "app@web~b"}

    pods["a"].close()
    pods["b"].__exit__(ValueError, ValueError(), None)
    wait_until(lambda: "0 online" in fleet.ann.run("status", "app").output)
    assert read_states(exit_code=1) == {"app@web~0": "offline", "app@web~b": "offline"}
