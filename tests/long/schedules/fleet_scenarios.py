"""Several threads share one `Fleet`."""

from dataclasses import replace
from functools import partial

from tars_settings import Fleet, PushResult
from tars_settings.errors import ConflictError, PushError
from tests.long.schedules.application import LOADED_KEYS, SERVICE, Application
from tests.long.schedules.promises import require
from tests.long.schedules.world import World

FOLDERS = ("fleet/", "connection/client.py", "storage/locks.py")
"""Where threads pause."""
RACES = 2
READS = 20
CANARY = "canary"


def pushes(world: World) -> None:
    """Each thread pushes a setting of its own."""
    apps, fleet = start_workers(world), open_fleet(world)
    for _ in range(RACES):
        results = world.schedule.race(*(partial(push, fleet, apps, {key: world.good_value()}) for key in LOADED_KEYS))
        epochs = [result.epoch for result in results]
        require(len(set(epochs)) == len(epochs), "each push has a revision of its own", epochs)
        history = [past.epoch for past in fleet.history(SERVICE)]
        require(set(epochs) <= set(history), "the history has every push", (epochs, history))


def swaps(world: World) -> None:
    """Each thread pushes the same setting, if the revision is still the same."""
    apps, fleet = start_workers(world), open_fleet(world)

    def swap(value: str, epoch: int) -> bool:
        try:
            push(fleet, apps, {"model": value}, expect_epoch=epoch)
        except ConflictError:
            return False
        return True

    for _ in range(RACES):
        epoch = fleet.last_epoch(SERVICE)
        wins = world.schedule.race(*(partial(swap, world.good_value(), epoch) for _ in range(3)))
        require(sum(wins) == 1, "exactly one swap succeeds", wins)


def reads(world: World) -> None:
    """One thread reads, while another pushes two settings at once."""
    apps, fleet = start_workers(world), open_fleet(world)

    def read(stored: PushResult) -> None:
        epoch = stored.epoch
        for _ in range(READS):
            snapshot = fleet.snapshot(SERVICE)
            values = snapshot.values(SERVICE)
            require(values["model"] == values["voice"], "a snapshot has all of a push or none", values)
            require(snapshot.last_epoch(SERVICE) >= epoch, "a read never goes back in time", epoch)
            epoch = snapshot.last_epoch(SERVICE)
            require(fleet.follow_push(SERVICE, stored.epoch).is_stored, "a stored push stays stored", stored.epoch)

    def push_pair(value: str) -> None:
        push(fleet, apps, {"model": value, "voice": value})

    push_pair(world.good_value())
    for _ in range(RACES):
        stored = push(fleet, apps, {"device": world.good_value()})
        world.schedule.race(partial(read, stored), partial(push_pair, world.good_value()))


def rollback(world: World) -> None:
    """One thread rolls back a push, while another pushes the same setting or a different one."""
    apps, fleet = start_workers(world), open_fleet(world)

    def roll_back(epoch: int) -> PushError | None:
        try:
            fleet.roll_back(SERVICE, epoch)
        except PushError as error:
            return error
        return None

    for _ in range(RACES):
        old, new, key = world.good_value(), world.good_value(), world.random.choice(["model", "voice"])
        epoch = push(fleet, apps, {"model": old}).epoch
        error, _ = world.schedule.race(partial(roll_back, epoch), partial(fleet.push, SERVICE, {key: new}))
        require(key == "model" or not error, "an unrelated push does not stop a rollback", error)
        for app in apps:
            require(new in app.values, "a rollback keeps a push that it has not seen", app.values)
            require(old not in app.values, "a rollback takes effect", app.values)


def rollouts(world: World) -> None:
    """Two threads roll out different settings to the same canary, and a third pushes."""
    apps, fleet = start_workers(world), open_fleet(world)

    def roll_out(key: str, value: str) -> None:
        result = fleet.roll_out(SERVICE, {key: value}, canary=CANARY, bake_s=1)
        require(result.is_ok, "a healthy rollout completes", (result.rollout.outcome, result.push.summary))
        for app in apps:
            require(value in app.values, "every worker holds what was rolled out", app.values)

    world.schedule.race(
        partial(roll_out, "model", world.good_value()),
        partial(roll_out, "voice", world.good_value()),
        partial(push, fleet, apps, {"device": world.good_value()}),
    )


def start_workers(world: World) -> list[Application]:
    return [world.start(world.join("pi-1", groups=(CANARY,))), world.start(world.join("pi-2"))]


def open_fleet(world: World) -> Fleet:
    """Return the fleet to share. The seed may give it an unusable state directory, and so no lock file."""
    if world.random.choice([False, True]):
        return world.operator
    file = world.fleet.directory / "file"
    file.touch()
    return world.cleanup.enter_context(Fleet(replace(world.operator.config, state_dir=file / "state")))


def push(fleet: Fleet, apps: list[Application], values: dict[str, str], **options: int) -> PushResult:
    """Push settings that no other thread changes."""
    result = fleet.push(SERVICE, values, **options)
    require(result.is_ok and len(result.applied) == len(apps), "every worker applies a good push", result)
    for app in apps:
        require(app.values >= set(values.values()), "a worker holds what it has applied", (values, app.values))
    return result


SCENARIOS = (pushes, swaps, reads, rollback, rollouts)
