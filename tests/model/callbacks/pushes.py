"""The model's record of a push: which of its values each worker uses, and since when."""

from tars_settings.protocol.temporary import CANCEL_TTL_S


class Push:
    """A revision that has just reached the workers."""

    def __init__(self, stored, hosts):
        self.scope, self.epoch = stored.scope, stored.epoch
        self.keys = {*stored.values, *stored.unset}
        self.is_cancellation = stored.for_s == CANCEL_TTL_S
        """Whether it only ends temporary overrides. Workers never use its values."""
        self.removed = self.keys if self.is_cancellation else set(stored.unset)
        self.later_pushes = []
        self.is_temporary = stored.for_s > CANCEL_TTL_S
        self.has_expired = False
        self.values = {}
        """By worker. For a removed key, it is the value that the worker has used instead."""
        self.used = {}
        """By worker, the keys that had these values at any time since the push."""
        self.kept = {}
        """By worker, those of the `used` keys that have not changed since the push or the last start."""
        self.retried_calls = []
        """The last call that had ended before this push, of each callback that was running again."""
        self.interrupted = set()
        """The worker and callback of each call that a restart has cut short. Its host owes it for a few seconds."""
        assigned = {} if self.is_cancellation else stored.values
        for host in hosts:
            self.values[host.name] = {key: host.values[key] for key in self.keys} | assigned
            self.record_start(host)
            self.retried_calls += [loader.last_ended for loader in host.loaders.values() if loader.running]

    def __str__(self):
        return f"revision {self.epoch} of {self.scope}"

    def record_start(self, host):
        self.used[host.name] = self.used.get(host.name, set()) | self.held_keys(host)
        self.kept[host.name] = self.held_keys(host)

    def record_values(self, host):
        self.used[host.name] |= self.held_keys(host)
        self.kept[host.name] &= self.held_keys(host)

    def held_keys(self, host):
        """Return the keys for which a worker holds this push's value now."""
        if self.has_expired:
            return set()
        return {key for key, value in self.values[host.name].items() if host.values[key] == value}

    def owed_keys(self, host):
        """Return the held keys that must be loaded. A removed key that a later push sets is owed by that push."""
        keys = self.held_keys(host)
        for later in self.later_pushes:
            if later.scope in host.scopes and not later.has_expired:
                keys -= self.removed & (later.keys - later.removed)
        return keys

    def watched_values(self, host, loader):
        return {key: value for key, value in self.values[host.name].items() if key in loader.keys}
