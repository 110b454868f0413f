"""A push races with something that the application does."""

import asyncio
import os
import signal
import socket
from functools import partial
from queue import SimpleQueue

from tars_settings import Settings, Status, Watch
from tests.long.schedules.application import LOADED_KEYS, SERVICE, Application
from tests.long.schedules.promises import TIMEOUT_S, judge, require, require_soon
from tests.long.schedules.schedule import start_thread
from tests.long.schedules.world import World
from tests.support import processes
from tests.support.servers import forward_to_broker, serve

FOLDERS = ("live/", "connection/client.py", "connection/fork.py", "connection/notifier.py")
"""Where threads pause."""
RACES = 6
"""How many races share the cost of setting up a world."""


def start(world: World) -> None:
    """The worker starts, from the second time on with an outdated cache."""
    for _ in range(RACES):
        app = with_callback(world.join())
        verdict, _ = world.schedule.race(partial(world.push, app, world.any_value()), app.start)
        world.check(app, verdict)
        app.live.close()


def second_class(world: World) -> None:
    """Another class joins a running worker."""
    world.start(world.join())
    for _ in range(RACES):
        app = with_callback(world.join(joins_object=False))
        _, verdict = world.schedule.race(app.start, partial(world.push, app, world.any_value()))
        world.check(app, verdict)
        app.live.close()


def registration(world: World) -> None:
    """A running application adds its callback."""

    def register(app: Application) -> frozenset[str]:
        app.live.on_change(app.load, *LOADED_KEYS)
        return app.values

    def race_once() -> None:
        app, value = world.start(world.join()), world.any_value()
        held, verdict = world.schedule.race(partial(register, app), partial(world.push, app, value))
        require_soon(lambda: app.has_tried(value), "a late callback gets the change", lambda: app.calls)
        if value in held:
            world.check(app)  # The worker may have acknowledged the push before it had the callback.
        else:
            world.check(app, verdict)
        app.live.close()

    for _ in range(RACES):
        race_once()


def reload(world: World) -> None:
    """The application reloads a file that changes another setting of the same callback."""
    app = world.start(with_callback(world.join()))

    def reload_device(device: str) -> None:
        app.live.reload()
        require_soon(lambda: device in app.values, "a reload takes effect", lambda: app.values)

    for _ in range(RACES):
        device = world.good_value()
        app.env_file.write_text(f"DEVICE={device}")
        verdict, _ = world.schedule.race(partial(world.push, app, world.any_value()), partial(reload_device, device))
        world.check(app, verdict)
        require(device in app.values, "a push keeps what was reloaded", app.values)


def close(world: World) -> None:
    """The application closes its handle. That drops a queued call, and a clean exit still counts as applied."""

    def close_handle(app: Application) -> frozenset[str]:
        begun = app.begun
        app.live.close()
        return begun

    def race_once() -> None:
        app, value = world.start(with_callback(world.join())), world.any_value()
        watcher = start_thread("watch", partial(list, app.live.watch()))
        push = partial(world.push, app, value, may_be_offline=True)
        verdict, begun = world.schedule.race(push, partial(close_handle, app))
        require_soon(watcher.done, "`close` ends a `watch` loop", lambda: "it still runs")
        require(value in verdict.held or not verdict.is_applied, "a worker holds what it has applied", verdict)
        if value in begun:
            require_soon(lambda: app.has_tried(value), "`close` lets a running call end", lambda: app.calls)
            judge(verdict, app.calls, app.first_values)

    for _ in range(RACES):
        race_once()


def fork(world: World) -> None:
    """The application forks. The push must reach both processes."""
    app = world.start(with_callback(world.join()))

    def follow_in_child(value: str) -> None:
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(2 * TIMEOUT_S)  # A child that hangs must not outlive the run.
        require_soon(lambda: value in app.values, "a forked child receives pushes", lambda: app.values)
        app.live.close()

    for _ in range(RACES):
        value = world.any_value()
        fork_child = partial(processes.fork, partial(follow_in_child, value))
        verdict, child = world.schedule.race(partial(world.push, app, value), fork_child)
        exit_code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        require(exit_code == 0, "a forked child receives pushes, and can close", f"exit code {exit_code}")
        world.check(app, verdict)


def reconnect(world: World) -> None:
    """The worker loses its connection."""
    links = SimpleQueue[socket.socket]()

    def forward(link: socket.socket) -> None:
        links.put(link)
        forward_to_broker(link, world.fleet.broker.port)

    def cut() -> None:
        links.get(timeout=TIMEOUT_S).shutdown(socket.SHUT_RDWR)

    port = world.cleanup.enter_context(serve(forward))
    app = world.start(with_callback(world.join(broker=f"mqtt://127.0.0.1:{port}")))
    for _ in range(RACES):
        verdict, _ = world.schedule.race(partial(world.push, app, world.any_value()), cut)
        world.check(app, verdict)


def async_callback(world: World) -> None:
    """The callback runs on an event loop that has other work."""
    app, loop = world.join(), asyncio.new_event_loop()

    async def start_on_loop() -> None:
        app.live.on_change(app.load_async, *LOADED_KEYS)
        world.start(app)

    loop.run_until_complete(start_on_loop())
    world.cleanup.callback(loop.close)
    world.cleanup.callback(start_thread("loop", loop.run_forever).result)
    world.cleanup.callback(loop.call_soon_threadsafe, loop.stop)
    for _ in range(RACES):
        block_loop = partial(loop.call_soon_threadsafe, world.schedule.work)
        verdict, _ = world.schedule.race(partial(world.push, app, world.any_value()), block_loop)
        world.check(app, verdict)


def second_push(world: World) -> None:
    """Another push changes another setting of the same callback."""
    app = world.start(with_callback(world.join()))
    for _ in range(RACES):
        pushes = [partial(world.push, app, world.any_value(), key) for key in ("model", "voice")]
        world.check(app, *world.schedule.race(*pushes))


def watch(world: World) -> None:
    """A `watch` loop reads the status as soon as it is woken. The push corrects a rejected port."""
    for port in range(1, 1 + RACES):
        app = world.start(world.join())
        world.operator.push(SERVICE, {"port": -port}, force=True)
        woken = start_thread("watch", partial(read_when_woken, app, app.live.watch("port")))
        world.schedule.race(partial(world.operator.push, SERVICE, {"port": port}, force=True))
        held, status = woken.result(TIMEOUT_S)
        require(held == port, "a woken application holds the new settings", held)
        require("port" in status.restart, "a woken application sees the pending restart", status.restart)
        require(not status.refused, "a woken application sees no earlier rejection", status.refused)
        app.live.close()


def read_when_woken(app: Application, changes: Watch[Settings]) -> tuple[int, Status]:
    next(changes)
    return app.live.current.port, app.live.status


def with_callback(app: Application) -> Application:
    app.live.on_change(app.load, *LOADED_KEYS)
    return app


SCENARIOS = (start, second_class, registration, reload, close, fork, reconnect, async_callback, second_push, watch)
