"""All histories of a small fleet with four pushes of one setting: the last push wins, whatever was lost between them.

Two operators and two workers are spread over two brokers with a bridge. In each history, the bridge can be down from
one push on, a broker can forget everything before one, and a worker can sleep from one on. Operators work as commands
do: their processes end after each push. Afterwards everybody comes back. `python -m tests.simulator --histories` runs
all of them.
"""

from collections.abc import Iterator
from itertools import product
from typing import NamedTuple

from tests.simulator.fleet import COLLEAGUE, OPS, Fleet, shortcuts
from tests.simulator.world import SERVICE, World, break_bridge, build_bridge

NUMBER_OF_PUSHES = 4
NEVER = NUMBER_OF_PUSHES + 1
INTERVAL_S = 40


class History(NamedTuple):
    """The number of a push says when something happens: just before that push. Nothing happens before `NEVER`."""

    operators: tuple[int, ...]
    """Who makes each push."""
    bridge_down: int
    broker_lost: int
    """Which broker forgets everything."""
    lost_before: int
    sleeper: int
    """Which worker sleeps."""
    sleeps_before: int


def list_histories() -> Iterator[History]:
    """Yield all histories. The first operator always makes the first push: both sides are equal."""
    moments = range(1, NEVER + 1)
    for rest in product((0, 1), repeat=NUMBER_OF_PUSHES - 1):
        yield from (History((0, *rest), *events) for events in product(moments, (0, 1), moments, (0, 1), moments))


def find_winner(history: History) -> object:
    """Return the value that all workers use at the end: that of the last push is 4."""
    fleet = Fleet(World(seed=1), brokers=2, signers=(OPS, COLLEAGUE))
    world, operators = fleet.world, list(fleet.operators)
    world.is_stormy = False
    for hosts in (fleet.workers, operators):
        for host, broker in zip(hosts, fleet.brokers, strict=True):
            host.broker = broker
            host.start()
    build_bridge(*fleet.brokers)
    world.run(INTERVAL_S)
    for operator in operators:
        operator.stop()
    for number, position in enumerate(history.operators, 1):
        if number == history.bridge_down:
            break_bridge(fleet.brokers[0])
        if number == history.sleeps_before:
            fleet.workers[history.sleeper].stop()
        if number == history.lost_before:
            fleet.brokers[history.broker_lost].restart({})
        operator = operators[position]
        operator.start()
        world.run(world.now_s + INTERVAL_S / 2)
        operator.begin(fleet.push(operator, SERVICE, values={"a": number}))
        world.run(world.now_s + INTERVAL_S / 2)
        operator.stop()
    for host in fleet.hosts:
        host.start()
    build_bridge(*fleet.brokers)
    world.run(world.now_s + 700)  # Then the last repairs are over.
    values = {worker.settings.get("a") for worker in fleet.workers}
    return values.pop() if len(values) == 1 else values


def fails(history: History) -> str:
    """Return what is wrong with a history; an empty text if nothing is."""
    with shortcuts():
        winner = find_winner(history)
    return "" if winner == NUMBER_OF_PUSHES else f"push {winner} is in force after {history}"
