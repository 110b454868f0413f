"""A random history: a fleet, a few changes and deployments, and a sample of the reads after each of them."""

from random import Random

from tests.model.answers import health, reads
from tests.model.answers.applications import LOCAL_VALUES, Application
from tests.model.answers.changes import TTL_S, Apply, Edit, Push, Rollback
from tests.model.answers.releases import (
    DICT,
    NEW_NAME,
    OLD_NAME,
    OPTIONAL_MODEL,
    SECRET,
    SHARED_KEYS,
    VALIDATED,
    Release,
)
from tests.model.answers.trial import Trial
from tests.model.answers.values import SECRET_PREFIX, canonical, overlap, pushed_numbers
from tests.model.answers.world import World
from tests.support.effects import operation

STEPS = 8
READS_PER_STEP = 3
READS = {
    reads.check_http_settings: 6,
    reads.check_list: 3,
    reads.check_get: 4,
    reads.check_explain: 2,
    health.check_status: 1,
    health.check_http_workers: 1,
    health.check_overview: 2,
}
"""The weight of each read."""
GROUPS = {"a": ("site", "canary"), "b": ("site",), "c": ("canary",), "d": ()}
SCOPES = {"app": 6, "app@site": 3, "app@canary": 3, "app@a": 2, "app@b": 1, "app@d": 1}
"""The weight of each scope."""


def read_revisions(history):
    snapshot = history._world.fleet.snapshot()
    return [snapshot.last_epoch(scope) for scope in SCOPES]


class History:
    def __init__(self, seed):
        self._random = Random(seed)
        self._log = [f"History {seed!r}:"]
        self._world = World(self._choose_applications())
        # Settings are independent, so steps interact only if they concern the same few.
        roots = sorted({canonical(key).partition(".")[0] for release in Release for key in release.keys})
        self._focus = [self._random.choice(VALIDATED), *self._random.sample(roots, 2)]
        self._last_scope = "app"

    def run(self):
        """Raise AssertionError at the first wrong answer, with the steps and the answers of the last step as a note."""
        with self._world as world:
            try:
                for application in world.applications:
                    self._log.append(f"start {application.describe()}")
                    application.start(world.fleet)
                for _ in range(STEPS):
                    world.surfaces.transcript.clear()
                    world.fleet.advance(1)
                    self._take_step()
                    self._read()
            except Exception as error:
                error.add_note("\n".join([*self._log, "", *world.surfaces.transcript]))
                raise

    def _choose_applications(self):
        random, applications = self._random, []
        releases = random.choice([[Release.OLD], list(Release), list(Release)])
        for instance, groups in GROUPS.items():
            local_keys = tuple(random.sample(sorted(LOCAL_VALUES), random.choice([0, 0, 2, 3])))
            is_strict = random.random() < 0.4
            applications.append(Application(instance, groups, random.choice(releases), is_strict, local_keys))
        return applications

    def _take_step(self):
        steps = {self._push: 8, self._unset: 3, self._roll_back: 2, self._apply: 2, self._disturb: 5}
        if not self._world.pushed_to:
            steps = {self._push: 1}
        elif self._world.temporary:
            steps[self._expire] = 1
        self._choose(steps)()

    def _read(self):
        for _ in range(READS_PER_STEP):
            check = self._choose(READS)
            scope = self._random.choice([self._last_scope, self._choose(SCOPES), self._choose(SCOPES)])
            scope = "app" if scope == "_all" else scope
            check(self._world, scope, self._choose_key(scope, is_read=True))

    @operation(read_revisions)
    def _push(self):
        scope = "_all" if self._random.random() < 0.05 else self._choose(SCOPES)
        values = self._choose_values(scope)
        is_temporary = self._random.random() < 0.2
        if is_temporary:
            self._world.temporary |= pushed_numbers(values)
        self._perform_edit(Edit(scope, values), is_temporary=is_temporary)

    @operation(read_revisions)
    def _unset(self):
        scope = self._choose_pushed_scope()
        key = self._choose_key(scope, prefers_pushed=True)
        if key == DICT:
            key = self._random.choice([DICT, f"{DICT}.read", f"{DICT}.burst"])
        elif "." in key and self._random.random() < 0.3:
            key = key.partition(".")[0]
        self._perform_edit(Edit(scope, unset=(key,)), is_temporary=self._random.random() < 0.25)

    def _perform_edit(self, edit, *, is_temporary):
        force = self._random.random() < 0.5
        self._perform(edit.scope, Push(edit, is_temporary, force, over_http=self._random.random() < 0.35))

    @operation(read_revisions)
    def _roll_back(self):
        scope = self._choose_pushed_scope()
        rollbacks = [Rollback(scope)]
        for push in self._world.fleet.history(scope):
            rollbacks += [Rollback(scope, push.epoch), Rollback(scope, to=push.epoch)]
        self._perform(scope, self._random.choice(rollbacks))

    @operation(read_revisions)
    def _apply(self):
        desired = {}
        for _ in range(self._random.choice([1, 1, 2])):
            scope = self._choose(SCOPES)
            desired[scope] = {key: value for key, value in self._choose_values(scope).items() if key != SECRET}
        options = tuple(option for option in ("--prune", "--force") if self._random.random() < 0.5)
        # These random files often end an override or omit a scope. `gitops/` judges what a strict `apply` refuses.
        self._perform(scope, Apply(desired, (*options, "--no-strict")))

    def _perform(self, scope, change):
        self._log.append(str(change))
        self._last_scope = scope
        Trial(self._world, self._random).perform(change)

    @operation(lambda self: [self._world.fleet.snapshot().values(scope) for scope in SCOPES])
    def _expire(self):
        self._log.append("let all TTLs expire")
        self._world.fleet.advance(TTL_S)

    @operation(lambda self: [(it.is_running, it.release) for it in self._world.applications])
    def _disturb(self):
        """Take one application offline, bring one back, or deploy the other release to it."""
        world, application = self._world, self._random.choice(self._world.applications)
        event = self._choose({"deploy": 4, "lose": 3, "restart": 1, "stop": 1})
        if len(world.running("app")) <= 2:
            application = self._random.choice([it for it in world.applications if not it.is_running])
        if not application.is_running and event in ("lose", "stop"):
            event = "restart"
        self._log.append(f"{event} {application}")
        if event == "lose":
            application.get_lost(world.fleet)
        elif application.is_running:
            application.exit(world.fleet)
        if event == "deploy":
            application.release = Release.NEW if application.release is Release.OLD else Release.OLD
        if event in ("deploy", "restart"):
            application.start(world.fleet)

    def _choose_values(self, scope):
        values = {}
        for _ in range(self._random.choice([1, 1, 2])):
            key, value = self._choose_value(scope, self._choose_key(scope))
            if not any(overlap(key, other) for other in values):
                values[key] = value
        return values

    def _choose_value(self, scope, key):
        """Return a key and a new value for a setting, for a part of it, or for the model that contains it."""
        world, random = self._world, self._random
        number = world.new_number(scope, is_too_high=canonical(key) in VALIDATED and random.random() < 0.4)
        has_old_release = any(application.release is Release.OLD for application in world.members(scope))
        if key == NEW_NAME and not (world.knows_both_names and has_old_release):
            world.under_one_name.add(number)
        if key == SECRET:
            return key, f"{SECRET_PREFIX}{number}"
        if key == DICT:
            entry = random.choice(["read", "burst"])
            return random.choice([(f"{DICT}.{entry}", number), (DICT, {entry: number})])
        model, _, name = key.partition(".")
        if model == OPTIONAL_MODEL and random.random() < 0.2:
            return model, None
        if name and random.random() < 0.25:
            return model, {name: number}
        return key, number

    def _choose_key(self, scope, *, is_read=False, prefers_pushed=False):
        """Return a setting of the scope's online workers. A change can use another online release's name for it."""
        world = self._world
        keys = {key for it in world.running(scope) for key in it.release.keys} or set(SHARED_KEYS)
        if not is_read and world.knows_both_names:
            keys |= {OLD_NAME, NEW_NAME}
        pushed = [key for key in keys if prefers_pushed and world.stored(scope, key)]
        focused = [key for key in keys if canonical(key).partition(".")[0] in self._focus]
        return self._random.choice(sorted(pushed or focused or keys))

    def _choose_pushed_scope(self):
        return self._random.choice(list(self._world.pushed_to.values()))

    def _choose(self, weights):
        return self._random.choices(list(weights), list(weights.values()))[0]
