"""A worker that ends at a chosen moment of its start: `interrupted_start MOMENT ENDING CLASSES`.

Its connection stands still at that moment until the process closes it, however fast the machine is. A start that
waits for the broker gets past the moment, and prints how long it was prepared to wait.
"""

import os
import sys
import threading
from contextlib import ExitStack

from tars_settings import Settings, join
from tars_settings.connection import client
from tars_settings.connection.mqtt import Connection
from tars_settings.connection.notifier import Notifier
from tars_settings.connection.runtime import Runtime, use_runtime

PATIENCE_S = 60

moment, ending, class_count = sys.argv[1:]
has_will = threading.Event()
has_arrived = threading.Event()
may_continue = threading.Event()


class Api(Settings, service="api"):
    rate: int = 1


class Database(Settings, service="api"):
    size: int = 1


class PausingConnection(Connection):
    def open(self, *arguments):
        self.name = "second" if has_will.is_set() else "first"
        has_will.set()
        self.pause_at("connecting")
        super().open(*arguments)
        self.pause_at("connected")

    def subscribe(self, topics, **options):
        super().subscribe(topics, **options)
        self.pause_at("catching-up")

    def close(self):
        super().close()
        self.pause_at("closed")

    def pause_at(self, step):
        if moment == f"{self.name}-{step}":
            has_arrived.set()
            may_continue.wait()


def wait(notifier, condition, timeout_s=None, real_wait=Notifier.wait):
    if timeout_s and threading.current_thread() is threading.main_thread():
        print(timeout_s, flush=True)
        may_continue.set()
        timeout_s = PATIENCE_S
    return real_wait(notifier, condition, timeout_s)


def wait_until_stopped(closed, timeout_s, real_wait=client.Client.wait_until_stopped):
    assert timeout_s <= 0.5
    if moment == "first-connecting" and not may_continue.is_set():
        return False  # The handshake outlasts the process.
    may_continue.set()
    return real_wait(closed, PATIENCE_S)


Notifier.wait = wait
client.Client.wait_until_stopped = wait_until_stopped
runtime = Runtime(transport=PausingConnection, read_back_delay_s=0.01)

with use_runtime(os.environ["TARS_SETTINGS_BROKER"], runtime), ExitStack() as handles:
    for model in (Api, Database)[: int(class_count)]:
        if ending.startswith("unclosed"):
            join(model).start()
        else:
            handles.enter_context(join(model))
        assert has_will.wait(PATIENCE_S)
    assert has_arrived.wait(PATIENCE_S)
    if ending == "kill":
        os._exit(1)
    if ending.endswith("crash"):
        raise FileNotFoundError("microphone")
