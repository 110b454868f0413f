"""Workers whose callbacks block until the test ends them, and that record what they have really loaded."""

import sys
import threading
import traceback
from contextlib import suppress
from dataclasses import dataclass, field

from tars_settings import Settings
from tars_settings.live.callbacks.callback import Callback
from tars_settings.live.cursor import Cursor
from tests.support.waiting import wait_until

DEFAULT = "a"


class AppSettings(Settings, service="app"):
    model: str = DEFAULT
    voice: str = DEFAULT
    theme: str = DEFAULT


KEYS = tuple(AppSettings.model_fields)


class LoadError(Exception):
    pass


@dataclass(eq=False)
class Call:
    values: dict
    """The watched values that the callback was given."""
    thread: threading.Thread
    raises: bool = False
    may_end: threading.Event = field(default_factory=threading.Event)
    has_ended: bool = False


class Loader:
    """A callback that watches *keys*, or all settings if there are none."""

    def __init__(self, name, keys, live):
        self.name = self.__qualname__ = name
        self.keys = keys or KEYS
        self.loaded = {}
        """The values of the last call that has returned."""
        self.calls = []
        self._given = None
        """The values of the last call that has begun, or else those that the application has loaded itself."""
        self._arguments = keys
        self._live = live
        self._first_thread = None
        self._is_closed = False

    def __call__(self, change):
        call = Call(self._select(change.new), threading.current_thread())
        self.calls.append(call)
        self._given = call.values
        if not self._is_closed:
            call.may_end.wait()
        call.has_ended = True
        if call.raises:
            raise LoadError
        self.loaded = call.values

    @property
    def running(self):
        """The call that has not ended, if there is one."""
        return next((call for call in self.calls if not call.has_ended), None)

    @property
    def last_ended(self):
        """The last call that has ended, if there is one."""
        return next((call for call in reversed(self.calls) if call.has_ended), None)

    def start(self):
        """Register the callback, and return once its first load is running."""
        self._first_thread = threading.Thread(target=self._load_first, daemon=True)
        self._first_thread.start()
        wait_until(lambda: self.calls)

    def start_late(self, settings):
        """Register the callback of an application that has loaded *settings* itself."""
        self.loaded = self._given = self._select(settings)
        self._live.on_change(self, *self._arguments)

    def register_again(self):
        """Register the callback with the next run of its handle. The application keeps what it has loaded."""
        self._live.on_change(self, *self._arguments)
        wait_until(lambda: self.running or awaits_change(self))

    def end_call(self, *, raises):
        """End the running call, and block until the library has seen its outcome."""
        call = self.running
        call.raises = raises
        call.may_end.set()
        if call.thread is self._first_thread:
            call.thread.join()
        wait_until(lambda: self.calls[-1] is not call or awaits_change(self))

    def wait_for_due_call(self):
        """Block until a call is running, unless the last one was given the current values."""
        wait_until(lambda: self.running or self._given == self._select(self._live.current))

    def close(self):
        """Let all calls return, so that no thread outlives its worker."""
        self._is_closed = True
        for call in self.calls:
            call.may_end.set()

    def _load_first(self):
        with suppress(LoadError):
            self._live.on_change(self, *self._arguments, immediate=True)

    def _select(self, settings):
        return {key: getattr(settings, key) for key in self.keys}


def awaits_change(function):
    """Return whether a running handle's callback is between calls. The worker's status must not be the evidence."""
    for innermost in sys._current_frames().values():
        frames = {frame.f_code: frame for frame, _ in traceback.walk_stack(innermost)}
        if Cursor.wait_for_next.__code__ in frames and Callback._run.__code__ in frames:
            callback = frames[Callback._run.__code__].f_locals["self"]
            if callback._function == function and not callback.binding.is_closed:
                return True
    return False


@dataclass
class Host:
    instance: str
    groups: tuple[str, ...]
    callbacks: dict
    """The keys that each callback watches, by its name."""

    def __post_init__(self):
        self.name = f"app@{self.instance}"
        self.scopes = {"_all", "app", self.name, *(f"app@{group}" for group in self.groups)}
        self.live = self.first_settings = None
        self.loaders = {}

    @property
    def values(self):
        return self.live.current.model_dump()

    def start(self, fleet):
        """Start or restart the worker, and return once the first load of each callback is running."""
        self.stop()
        self.live = fleet.join(AppSettings, instance=self.instance, groups=self.groups)
        self.first_settings = self.live.current
        self.loaders = {name: Loader(name, keys, self.live) for name, keys in self.callbacks.items()}
        for loader in self.loaders.values():
            loader.start()

    def reopen(self, fleet):
        """Close and start the handle within the process, and add the same callbacks again. Their calls go on."""
        self.live.close()
        self.first_settings = self.live.start().current
        fleet.settle()
        for loader in self.loaders.values():
            loader.register_again()

    def add_late_callback(self):
        """Add a callback for a model that the application has loaded at its start, unless there is one."""
        if "load_late" not in self.loaders:
            self.loaders["load_late"] = loader = Loader("load_late", ("model",), self.live)
            loader.start_late(self.first_settings)

    def stop(self):
        if self.live:
            self.live.close()
        for loader in self.loaders.values():
            loader.close()
