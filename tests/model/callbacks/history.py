"""The steps of a history with slow and failing callbacks."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace

from tars_settings.connection.runtime import resolve_runtime, use_runtime
from tars_settings.errors import PushError
from tars_settings.fleet.modes import without_callback_wait
from tars_settings.testing import InMemoryFleet
from tests.model.callbacks.application import Host
from tests.model.callbacks.invariants import check_command, check_result
from tests.model.callbacks.limits import Limit
from tests.model.callbacks.pushes import Push
from tests.support.command_line import Person
from tests.support.effects import operation
from tests.support.waiting import wait_until

TTL_S = 60
CALLBACK_WAIT_S = 1e-6
"""No call ends by itself, so a longer wait would only delay each acknowledgement."""


@contextmanager
def open_history(excused=frozenset(Limit)):
    """Yield a history whose workers have loaded their defaults. A failure prints its steps as Python."""
    with InMemoryFleet(manual_clock=True) as fleet, ExitStack() as stack:
        url = fleet.config.broker
        runtime = replace(resolve_runtime(url), callback_wait_s=CALLBACK_WAIT_S, is_simulated=False)
        stack.enter_context(use_runtime(url, runtime))
        history = History(without_callback_wait(fleet), excused)
        for host in history.hosts.values():
            stack.callback(host.stop)
            host.start(fleet)
        history.end_all_calls()
        try:
            yield history
        except BaseException as error:
            error.add_note("".join(f"\nhistory.take{step!r}" for step in history.steps))
            raise


def _values(history):
    return [host.values for host in history.hosts.values()]


def _running_calls(history):
    return [loader.running for _, loader in history.list_running()]


def _runs(history):
    return [host.live.require_run() for host in history.hosts.values()]


class History:
    def __init__(self, fleet, excused):
        self.fleet = fleet
        self.excused = excused
        hosts = [
            Host("attic", ("berlin",), {"load_model": ("model",)}),
            Host("hall", ("berlin",), {"load_model": ("model",), "load_all": ()}),
            Host("kitchen", (), {"load_speech": ("model", "voice")}),
        ]
        self.hosts = {host.instance: host for host in hosts}
        self.pushes = {}
        """By scope and revision."""
        self.steps = []

    def take(self, name, *arguments):
        """Take one step, and check the result of every push so far."""
        self.steps.append((name, *arguments))
        getattr(self, name)(*arguments)
        self._settle()
        for push in self.pushes.values():
            for host in self.hosts.values():
                push.record_values(host)
            self._check(push, self.fleet.follow_push(push.scope, push.epoch))

    def list_running(self):
        """Return each callback that is running, with its host."""
        running = []
        for host in self.hosts.values():
            running += [(host, loader) for loader in host.loaders.values() if loader.running]
        return running

    @operation(_values)
    def push(self, scope, values, for_s=0):
        self._record(self.fleet.push(scope, values, for_s=for_s, force=True))

    @operation(_values)
    def unset(self, scope, key):
        with suppress(PushError):  # The scope has no such value.
            self._record(self.fleet.push(scope, unset=[key], force=True))

    @operation(_values)
    def roll_back(self, scope):
        with suppress(PushError):  # There is nothing to roll back.
            self._record(self.fleet.roll_back(scope))

    @operation(_values)
    def expire(self):
        self.fleet.advance(TTL_S + 1)
        for push in self.pushes.values():
            push.has_expired = push.is_temporary

    @operation(_running_calls)
    def end_call(self, instance, callback, outcome):
        loader = self.hosts[instance].loaders[callback]
        if loader.running:
            loader.end_call(raises=outcome == "raises")
            loader.wait_for_due_call()

    @operation(_running_calls)
    def end_all_calls(self, failing=()):
        """End the running and the queued calls. Those on the *failing* hosts raise."""
        while running := self.list_running():
            for host, loader in running:
                self.end_call(host.instance, loader.name, "raises" if host.instance in failing else "returns")

    @operation(_running_calls)
    def restart(self, instance):
        host = self.hosts[instance]
        self._begin_run(host, host.start)

    @operation(_runs)
    def reopen(self, instance):
        host = self.hosts[instance]
        self._begin_run(host, host.reopen)

    def _begin_run(self, host, start):
        interrupted = {(host.name, loader.name) for loader in host.loaders.values() if loader.running}
        start(self.fleet)
        for push in self.pushes.values():
            push.interrupted |= interrupted
            push.record_start(host)

    @operation(_running_calls)
    def add_late_callback(self, instance):
        self.hosts[instance].add_late_callback()
        self._settle()

    @operation(_values)
    def type_push(self, scope, key, value, failing=()):
        """Run the command, and end all calls once the workers have its push."""
        if self.fleet.values(scope).get(key) == value:  # No new revision would show when to end the calls.
            return
        state_dir = self.fleet.config.state_dir
        with ThreadPoolExecutor() as pool:
            ending = pool.submit(self._end_calls_after_push, scope, self.fleet.last_epoch(scope), failing)
            command = Person(state_dir.name, state_dir.parent).run(
                "push", scope, f"{key}={value}", "--force", "--timeout", "1m", "--json"
            )
            push = ending.result()
        report = json.loads(command.stdout.splitlines()[-1])
        check_command(push, command.exit_code, report, self.hosts.values())

    def _end_calls_after_push(self, scope, last_epoch, failing):
        wait_until(lambda: self.fleet.refresh() or self.fleet.last_epoch(scope) != last_epoch)
        push = self._add_push(scope, self.fleet.last_epoch(scope))
        self.end_all_calls(failing)
        return push

    def _record(self, result):
        self._check(self._add_push(result.scope, result.epoch), result)

    def _add_push(self, scope, epoch):
        self._settle()
        if (scope, epoch) not in self.pushes:  # A repeated push has the revision of the first.
            stored = next(push for push in self.fleet.history(scope) if push.epoch == epoch)
            new = Push(stored, self.hosts.values())
            for earlier in self.pushes.values():
                earlier.later_pushes.append(new)
            self.pushes[scope, epoch] = new
        return self.pushes[scope, epoch]

    def _check(self, push, result):
        for host in self.hosts.values():
            check_result(push, result, host, self.excused)

    def _settle(self):
        self.fleet.settle()
        for host in self.hosts.values():
            for loader in host.loaders.values():
                loader.wait_for_due_call()
        self.fleet.settle()
