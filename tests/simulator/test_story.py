"""A message trace of one push, a broker that loses everything, and a new worker, compared with story.txt.

`tox -e pictures` regenerates the file.
"""

import os
import re
from pathlib import Path

from tars_settings.protocol.events import Connected, Publish, Received
from tars_settings.protocol.names import scopes_above
from tests.simulator.fleet import CIPHER, Fleet, shortcuts
from tests.simulator.world import SERVICE, TOPICS, World

FILE = Path(__file__).with_name("story.txt")


class Narrator(World):
    """Writes down what people would tell, and leaves out subscriptions, timers and the disk."""

    def __init__(self) -> None:
        super().__init__(seed=2)
        self.is_stormy = False
        self.text = ""

    def log(self, *words: object) -> None:
        match words:
            case name, ">", Publish(topic, payload):
                self.tell(name, f"publishes {describe(topic, payload)}")
            case name, "<", Received(topic, payload, is_stored) if payload:
                self.tell(name, f"receives {describe(topic, payload)}{', which the broker had stored' * is_stored}")
            case name, "<", Connected():
                self.tell(name, "connects")
            case name, "uses", settings:
                self.tell(name, f"uses {settings}")
            case name, "is disconnected":
                self.tell(name, "loses the connection")

    def tell(self, name: object, action: str) -> None:
        line = f"{str(name).removesuffix('-0'):9}{action}\n"
        if line not in self.text[-200:]:  # A member can ask for a message twice.
            self.text += f"{self.now_s:6.2f} s  {line}"

    def explain(self, comment: str) -> None:
        self.text += f"\n# {comment}\n"


def describe(topic: str, payload: bytes) -> str:
    if topic == TOPICS.trust:
        return "the list of operators"
    if "/_manifest/" in topic:
        return "the list of journals"
    epochs = re.findall(rb'"epoch":(\d+)', CIPHER.decrypt(topic, payload) or b"")
    return f"the journal with push {b', '.join(epochs).decode()}"


def tell_story() -> str:
    """Return what happens in a fleet of one operator and two workers."""
    world = Narrator()
    fleet = Fleet(world)
    (operator,), broker = fleet.operators, fleet.brokers[0]

    def wait(seconds: float) -> None:
        world.run(world.now_s + seconds)

    for host in fleet.hosts:
        host.start()
    wait(10)
    world.text = ""
    world.explain("The fleet is connected. An operator pushes a value.")
    operator.begin(fleet.push(operator, SERVICE, values={"volume": 6}))
    wait(30)
    world.explain("The operator's command has ended long ago. The broker loses its disk, and starts with nothing.")
    operator.stop()
    broker.restart({})
    wait(30)
    world.explain("A new worker starts. It has never met the operator.")
    fleet.add_host("pi-3", scopes_above(f"{SERVICE}@pi-3")).start()
    wait(10)
    return world.text.lstrip()


def test_the_story_in_the_documentation_is_true() -> None:
    with shortcuts():
        story = tell_story()
    if file := os.environ.get("STORY"):
        Path(file).write_text(story)
    assert story == FILE.read_text(), "the story has changed: type `tox -e pictures`, and read it"
