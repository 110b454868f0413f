"""The compared systems: tars-settings, etcd, and a bare MQTT worker as the floor."""

import asyncio
import json
import os
import signal
import socket
import subprocess
import tempfile
import time
import zlib
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import etcd_client
from nacl.secret import Aead
from nacl.signing import SigningKey
from paho.mqtt.client import Client
from paho.mqtt.enums import CallbackAPIVersion
from pydantic import BaseModel

from benchmarks.local_sources import LocalSources
from benchmarks.settings_classes import KEY, Application, create_class, pushed_values
from benchmarks.workload import SERVICE, TIMEOUT_S, OnApplied, clean_environment
from tars_settings import Live, Settings
from tars_settings.connection.runtime import Runtime
from tars_settings.protocol.journal import Delta
from tars_settings.protocol.names import Topics
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.writing.epochs import next_epoch
from tars_settings.protocol.writing.journal_writer import sign_journal
from tests.support.brokers import Mosquitto, Scheme
from tests.support.fleets import BrokerFleet
from tests.support.port_ranges import free_port
from tests.support.processes import run_in_child
from tests.support.waiting import wait_until

TOPICS = Topics("system/config")


class TarsSettings(ExitStack):
    """A fleet with three operators on mosquitto. Each worker has its own state directory, as on separate hosts."""

    def __init__(
        self,
        directory: Path,
        *,
        is_small: bool,
        pushed: int = 50,
        scheme: Scheme = "mqtt",
        broker_options: Iterable[str] = (),
    ) -> None:
        super().__init__()
        self.directory, self._is_small = directory, is_small
        self.model = create_class(Settings, is_small=is_small, service=SERVICE)
        self.broker = self.enter_context(Mosquitto(scheme, options=list(broker_options)))
        self.fleet = BrokerFleet(self.broker, directory, writers=3)
        self._trust = self.broker.retained(TOPICS.trust)
        self.seed(SERVICE, [{key: value} for key, value in pushed_values(is_small=is_small, count=pushed).items()])

    def open_store(self, scope: str) -> JournalStore:
        """Return a store for *scope* that holds only the trust document."""
        store = JournalStore(self.fleet.key, TOPICS, [scope])
        store.load(self._trust)
        return store

    def seed(self, scope: str, pushes: Iterable[dict[str, Any]]) -> JournalStore:
        """Publish *pushes* to a new scope, signed by the operators in turn. Return a store that holds them."""
        store, messages = self.open_store(scope), {}
        for n, values in enumerate(pushes):
            writer = self.fleet.writers[n % len(self.fleet.writers)]
            delta = Delta(next_epoch(store.journals(scope)), int(time.time()), "ann", f"ticket {n * 7919}", values)
            topic = TOPICS.journal(scope, writer.key_id)
            messages[topic] = store.cipher.encrypt(topic, sign_journal(store, scope, writer, [delta]).text)
            store.add(topic, messages[topic])
        for topic, payload in messages.items():
            self.broker.publish(topic, payload)
        return store

    def class_or_instance(self) -> type[Settings] | Settings:
        """Return what a worker passes to `join`. Set the worker's environment first."""
        return self.model if self._is_small else self.model()

    def environment(self, host: str, url: str = "") -> dict[str, str]:
        """Return the environment of a host. The host `laptop` is an operator's. *url* is that of a proxy."""
        variables = self.fleet.environment(host) | {"TARS_SETTINGS_BROKER": url or self.broker.url}
        if host == "laptop":
            variables["TARS_SETTINGS_WRITER_KEY"] = str(self.fleet.writers[0])
        return clean_environment(self.directory, variables)

    def work(self, name: str, on_applied: OnApplied) -> None:
        # `on_change` would add a thread switch that an application does not wait for. `current` is replaced just
        # after a joined instance is updated.
        class TimedLive(Live[Settings]):
            def __setattr__(self, name: str, value: Any) -> None:
                super().__setattr__(name, value)
                if name == "current" and isinstance(value, Settings):
                    on_applied(getattr(value, KEY))

        os.environ |= self.environment(name)
        tempfile.tempdir = str(self.directory)  # A killed worker leaves files there.
        with TimedLive(self.class_or_instance()):
            signal.pause()

    def wait_for_workers(self, count: int) -> None:
        """Block until operators see *count* ready workers."""
        with self.fleet.operator("observer") as fleet:

            def are_all_ready() -> bool:
                fleet.refresh()
                statuses = [worker.status for worker in fleet.workers(SERVICE)]
                for status in statuses:
                    assert not status.refused, status
                    assert not status.unknown, status
                return sum(status.state == "ready" for status in statuses if status.schemas) == count

            wait_until(are_all_ready, TIMEOUT_S)

    def connect(self, workers: int) -> Callable[[int], None]:
        self.wait_for_workers(workers)
        fleet = self.enter_context(self.fleet.operator())

        def push(value: int) -> None:
            result = fleet.push(SERVICE, {KEY: value}, timeout_s=TIMEOUT_S)
            assert len(result.applied) == workers, result
            assert not result.unvalidated, result

        return push


class WithLocalSources(TarsSettings):
    """The same, with workers that also read a realistic environment and a dotenv file."""

    def __init__(self, directory: Path, *, is_small: bool) -> None:
        super().__init__(directory, is_small=is_small)
        self._sources = LocalSources(directory, is_small=is_small)
        self.model = create_class(Settings, is_small=is_small, service=SERVICE, **self._sources.class_keywords)

    def work(self, name: str, on_applied: OnApplied) -> None:
        os.environ |= self._sources.variables
        super().work(name, on_applied)


class Etcd(ExitStack):
    """One key per setting on a single etcd node. Workers watch them, and acknowledge in a key of their own."""

    def __init__(self, directory: Path, *, is_small: bool, pushed: int = 50) -> None:
        super().__init__()
        self.directory, self.port = directory, free_port()
        self.worker_port = self.port
        """The port that new workers connect to, which can be that of a proxy."""
        self._is_small, self._pushed = is_small, pushed_values(is_small=is_small, count=pushed)
        self.environment = clean_environment(directory, {})
        url = f"http://127.0.0.1:{self.port}"
        command = ["etcd", "--listen-client-urls", url, "--advertise-client-urls", url]
        command += ["--listen-peer-urls", f"http://127.0.0.1:{free_port()}"]
        with (directory / "etcd.log").open("wb") as log:
            server = subprocess.Popen(command, cwd=directory, env=self.environment, stdout=log, stderr=log)
        self.enter_context(server)
        self.callback(server.kill)
        wait_until(lambda: self._is_listening() or server.poll() is not None, TIMEOUT_S)
        assert server.poll() is None, (directory / "etcd.log").read_text()
        run_in_child(lambda: asyncio.run(self._seed()))  # The client does not survive a fork.

    def _is_listening(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    async def _open(self, port: int = 0) -> Any:
        return await etcd_client.Client([f"http://127.0.0.1:{port or self.port}"]).connect().__aenter__()

    async def _seed(self) -> None:
        client = await self._open()
        for key, value in self._pushed.items():
            await client.put(f"settings/{key}".encode(), json.dumps(value).encode())

    def read(self, prefix: str, port: int) -> None:
        """Read the keys that start with *prefix*, on a new connection to *port*."""

        async def read() -> None:
            assert await (await self._open(port)).get_prefix(prefix.encode()), f"etcd has no key below {prefix}"

        asyncio.run(read())

    def work(self, name: str, on_applied: OnApplied) -> None:
        application, values = _create_application(is_small=self._is_small), {}

        def save() -> None:
            with (self.directory / f"{name}.new").open("w") as file:
                json.dump(values, file)
                file.flush()
                os.fsync(file.fileno())
            os.replace(file.name, self.directory / f"{name}.json")
            directory = os.open(self.directory, os.O_RDONLY)
            os.fsync(directory)
            os.close(directory)

        async def apply(client: Any, pairs: Iterable[tuple[Any, Any]]) -> None:
            for key, value in pairs:
                values[bytes(key).decode().removeprefix("settings/")] = json.loads(bytes(value))
            application.apply(values)
            on_applied(getattr(application.settings, KEY))
            # A tars-settings worker also saves after a delay, and acknowledges without waiting for the disk.
            asyncio.get_running_loop().call_later(Runtime().save_delay_s, save)
            await client.put(f"acks/{name}".encode(), b"%d" % values[KEY])

        async def work() -> None:
            client = await self._open(self.worker_port)
            events = await _watch(client, b"settings/")
            await apply(client, await client.get_prefix(b"settings/"))
            while event := await events.get():
                await apply(client, [(event.key, event.value)])

        asyncio.run(work())

    def connect(self, workers: int, port: int = 0) -> Callable[[int], None]:
        """See `System.connect`. *port* is that of a proxy."""
        runner = self.enter_context(asyncio.Runner())
        client = runner.run(self._open(port))
        acks = runner.run(_watch(client, b"acks/"))

        async def push(value: bytes) -> None:
            await client.put(f"settings/{KEY}".encode(), value)
            count = 0
            while count < workers:
                count += bytes((await acks.get()).value) == value

        return lambda value: runner.get_loop().run_until_complete(asyncio.wait_for(push(b"%d" % value), TIMEOUT_S))


def _create_application(*, is_small: bool) -> Application:
    # BaseSettings would read the environment for every change, which a tars-settings worker does not.
    return Application(create_class(BaseModel, is_small=is_small), {}, is_small=is_small)


_watches: list[asyncio.Task[None]] = []  # An event loop holds only weak references to its tasks.


async def _watch(client: Any, prefix: bytes) -> asyncio.Queue[Any]:
    """Return a queue of the changes below *prefix*, once etcd has confirmed the watch."""
    events: asyncio.Queue[Any] = asyncio.Queue()
    is_watching = etcd_client.CondVar()

    async def forward() -> None:
        async for event in client.watch_prefix(prefix, ready_event=is_watching):
            events.put_nowait(event)

    _watches.append(asyncio.create_task(forward()))
    await is_watching.wait()
    return events


class Bare(ExitStack):
    """The floor: one signed and encrypted MQTT message with all values. No history, pre-flight check or disk."""

    def __init__(self, directory: Path, *, is_small: bool) -> None:
        super().__init__()
        self._is_small, self._pushed = is_small, pushed_values(is_small=is_small)
        self._broker = self.enter_context(Mosquitto(options=["set_tcp_nodelay true"]))
        self._signer, self._cipher = SigningKey.generate(), Aead(os.urandom(Aead.KEY_SIZE))
        self._broker.publish("settings", self._seal(1))

    def _seal(self, value: int) -> bytes:
        content = json.dumps(self._pushed | {KEY: value}).encode()
        return self._cipher.encrypt(zlib.compress(self._signer.sign(content)))

    def _subscribe(self, topic: str, on_message: Callable[[Client, bytes], object]) -> Client:
        client, granted = Client(CallbackAPIVersion.VERSION2), []
        client.on_message = lambda _client, _data, message: on_message(client, message.payload)
        client.on_subscribe = lambda *_: granted.append(True)
        client.connect("127.0.0.1", self._broker.port, keepalive=600)
        client.socket().setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client.subscribe(topic, qos=1)
        wait_until(lambda: client.loop() == 0 and granted)
        return client

    def work(self, name: str, on_applied: OnApplied) -> None:
        application = _create_application(is_small=self._is_small)

        def apply(client: Client, payload: bytes) -> None:
            content = self._signer.verify_key.verify(zlib.decompress(self._cipher.decrypt(payload)))
            application.apply(json.loads(content))
            on_applied(value := getattr(application.settings, KEY))
            client.publish(f"acks/{name}", str(value), qos=1)

        self._subscribe("settings", apply).loop_forever()

    def connect(self, workers: int) -> Callable[[int], None]:
        acks: list[int] = []
        client = self._subscribe("acks/+", lambda _, payload: acks.append(int(payload)))

        def push(value: int) -> None:
            client.publish("settings", self._seal(value), qos=1, retain=True)
            end_s = time.monotonic() + TIMEOUT_S
            while acks.count(value) < workers:
                assert time.monotonic() < end_s, "a bare worker did not acknowledge"
                client.loop()

        return push
