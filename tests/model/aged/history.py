"""A random history of a fleet over years, checked against a dict of values for each scope and revision."""

from collections import Counter
from dataclasses import dataclass, field
from itertools import count
from random import Random

from tars_settings import PushError
from tests.model.aged.world import FLEET_KEY, Release
from tests.support.command_line import TOPICS, Person
from tests.support.effects import operation

SCOPES = ("app", "app@hall", "app@spare")
KEYS = ("rate", "depth")
STEPS = 24
SECRET = "hunter"


@dataclass
class Scope:
    values: dict = field(default_factory=dict)
    past: dict = field(default_factory=dict)
    """The values after each revision."""
    writers: set = field(default_factory=set)
    taken_over_at: int = 0
    """The latest revision when one of the writers last lost permissions."""
    excluded_at: dict = field(default_factory=dict)
    """The latest revision when each operator last lost the whole scope."""

    def record(self, revision, values):
        self.values = values
        self.past[revision] = values


def read_worker(history):
    return history.world.workers["hall"].current.model_dump()


def read_trust(history):
    return history.world.broker.retained[TOPICS.trust]


class History:
    """`hall` gets every release and key. `spare` lies in a drawer, and only sometimes connects."""

    def __init__(self, world, seed):
        self.world, self.random, self.serial = world, Random(seed), count(1)
        self.scopes = {name: Scope() for name in SCOPES}
        self.release = Release(0)
        self.grants = {}
        """The grant of each colleague of the owner."""
        self.spare_key = world.variables[FLEET_KEY]
        self.rollbacks = Counter()
        self.has_removal = False

    def run(self):
        weights = {
            self.push: 14,
            self.roll_back: 2,
            self.deploy: 3,
            self.take_service_down: 1,
            self.add_operator: 1,
            self.narrow_operator: 1,
            self.widen_operator: 1,
            self.remove_operator: 1,
            self.rotate_root_key: 1,
            self.rotate_fleet_key: 1,
            self.connect_spare: 1,
        }
        self.world.start("hall", self.release)
        self.add_operator()
        self.connect_spare()
        steps = self.random.choices(list(weights), list(weights.values()), k=STEPS)
        for step in (*steps, self.connect_spare, self.roll_back):
            print(step.__name__)
            step()
            self._check_values("hall")

    # Values

    @operation(read_worker)
    def push(self):
        person = self.random.choice([self.world.owner, *self.grants])
        scope, key = self.random.choices(SCOPES, (4, 1, 1))[0], self.random.choice(KEYS)
        if self.grants.get(person) == "app.rate":
            key = "rate"
        if self.grants.get(person) == "app@hall":
            scope = "app@hall"
        self._push(person, scope, {key: next(self.serial)})

    def _push(self, person, name, values):
        scope = self.scopes[name]
        with self.world.fleet(person) as fleet:
            revision = fleet.push(name, values, force=name == "app@spare").epoch
        print(f"  revision {revision} of {name} by {person.name}: {values}")
        scope.record(revision, scope.values | values)
        scope.writers.add(person)
        # The host cannot tell whether this journal is the operator's first, or replaces one that was dropped.
        scope.taken_over_at = max(scope.taken_over_at, scope.excluded_at.get(person, 0))
        if person is not self.world.owner:
            with self.world.fleet(self.world.owner):
                pass  # The owner's history has every push, so only a takeover can excuse a refusal.

    @operation(read_worker)
    def roll_back(self):
        """Plan a return to every revision, and carry one out."""
        possible = []
        with self.world.fleet(self.world.owner) as fleet:
            for name, scope in self.scopes.items():
                possible += [(name, it) for it in list(scope.past)[:-1] if self._check_plan(fleet, name, it)]
            if possible:
                name, revision = self.random.choice(possible)
                result = fleet.roll_back(name, to=revision, force=True)
                self.scopes[name].record(result.epoch, self.scopes[name].past[revision])

    def _check_plan(self, fleet, name, revision):
        """Return whether a return to a revision is possible, and changes something."""
        scope = self.scopes[name]
        if scope.past[revision] == scope.values:
            return False
        group = "after a removal" if self.has_removal else "without a removal"
        try:
            changes = fleet.plan_rollback(name, to=revision)
        except PushError as error:
            self.rollbacks[f"refused {group}"] += 1
            if revision > scope.taken_over_at:
                raise AssertionError(f"revision {revision} of {name} is refused without a reason") from error
            return False
        self.rollbacks[f"right {group}"] += 1
        kept = {key: value for key, value in scope.values.items() if key not in changes.unset}
        assert kept | changes.values == scope.past[revision], f"wrong rollback of {name} to {revision}"
        return True

    def _check_values(self, host):
        expected = self.scopes["app"].values | self.scopes[f"app@{host}"].values
        held = self.world.workers[host].current
        for key in KEYS:
            assert getattr(held, key) == expected.get(key, 0), f"{host} has lost a push to {key}"

    # Releases

    @operation(read_worker)
    def deploy(self):
        self.release = Release(self.release.number + 1)
        self._restart()
        key, saved = self.release.secret_key, self.world.directory / "app.toml"
        self._push(self.world.owner, "app", {key: SECRET})
        commands = [("get", "app", key), ("list", "app"), ("history", "app"), ("list", "app", "--save", saved)]
        command = self.random.choice(commands)
        result = self.world.run(*command)
        assert result.exit_code == (5 if command[0] == "get" else 0), result.output
        assert SECRET not in result.output + (saved.read_text() if saved.exists() else ""), "a secret is printed"
        saved.unlink(missing_ok=True)

    @operation(read_worker)
    def take_service_down(self):
        self.world.stop("hall", is_killed=self.random.random() < 0.5)
        with self.world.fleet(self.world.owner) as fleet:
            defaults = {setting.info.key: setting.info.default for setting in fleet.settings("app")}
        assert defaults["size"] == self.release.number, "a retired release gives the default"
        assert [key for key in defaults if key.startswith("trial")] == [self.release.trial_key]
        self._push(self.world.owner, self.random.choice(["app", "app@hall"]), {"size": self.release.limit})
        self.world.start("hall", self.release)

    def _restart(self):
        self.world.stop("hall")
        self.world.start("hall", self.release)

    # Operators and keys

    @operation(read_trust)
    def add_operator(self):
        person = Person(f"colleague-{next(self.serial)}", self.world.directory)
        self._grant(person, self.random.choice(["*", "*", "*", "app.rate"]))

    @operation(read_trust)
    def narrow_operator(self):
        if people := [person for person, grant in self.grants.items() if grant == "*"]:
            person, grant = self.random.choice(people), self.random.choice(["app.rate", "app@hall"])
            self._grant(person, grant)
            self._record_takeover(person, set(SCOPES) - {grant})
            if grant == "app@hall":
                for scope in (self.scopes["app"], self.scopes["app@spare"]):
                    scope.excluded_at[person] = max(scope.past, default=0)

    @operation(read_trust)
    def widen_operator(self):
        if people := [person for person, grant in self.grants.items() if grant != "*"]:
            self._grant(self.random.choice(people), "*")

    def _grant(self, person, grant):
        with self.world.fleet(person) as fleet:
            key = fleet.keys.create()
        with self.world.fleet(self.world.owner) as fleet:
            fleet.keys.add(person.name, key, [grant])
        self.grants[person] = grant

    @operation(read_trust)
    def remove_operator(self):
        if self.grants:
            person = self.random.choice(list(self.grants))
            with self.world.fleet(self.world.owner) as fleet:
                fleet.keys.remove(person.name)
            del self.grants[person]
            self._record_takeover(person, SCOPES)

    def _record_takeover(self, person, names):
        self.has_removal = True
        for name in names:
            if person in self.scopes[name].writers:
                self.scopes[name].taken_over_at = max(self.scopes[name].past)

    @operation(read_trust)
    def rotate_root_key(self):
        with self.world.fleet(self.world.owner) as fleet:
            fleet.keys.rotate_root()

    @operation(read_trust)
    def rotate_fleet_key(self):
        with self.world.fleet(self.world.owner) as fleet:
            self.world.variables[FLEET_KEY] = str(fleet.keys.rotate_read())
        self._restart()
        with self.world.fleet(self.world.owner) as fleet:
            self.world.variables[FLEET_KEY] = str(fleet.keys.finish_read_rotation())
        assert self.world.run("status").exit_code == 0
        self.world.variables[FLEET_KEY] = self.world.variables[FLEET_KEY].partition(",")[0]
        self._restart()

    @operation(lambda self: self.spare_key)
    def connect_spare(self):
        world, status = self.world, TOPICS.status("app", "spare")
        if self.spare_key != world.variables[FLEET_KEY]:
            world.stop("hall")  # Nobody repairs what the spare overwrites.
            before = dict(world.broker.retained)
            world.start_with_old_key("spare", self.release, self.spare_key)
            world.stop("spare")
            changed = {topic for topic, payload in world.broker.retained.items() if before.get(topic) != payload}
            assert changed == {status}, "a spare with an old key overwrites messages"
            world.start("hall", self.release)
            self.spare_key = world.variables[FLEET_KEY]
        world.start("spare", self.release)
        self._check_values("spare")
        world.stop("spare")
        with world.broker.lock:
            del world.broker.retained[status]  # `status --forget` would delete the old schemas too.
