"""One fleet: its applications, its surfaces, and where each pushed number went."""

from contextlib import ExitStack
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory

from tars_settings.testing import InMemoryFleet
from tests.model.answers.applications import State
from tests.model.answers.releases import TOO_HIGH, Release
from tests.model.answers.revisions import Revisions
from tests.model.answers.surfaces import Surfaces
from tests.model.answers.values import FIRST_PUSHED, overlap, pushed_numbers
from tests.support.faulty_links import faulty_links


class World:
    """A context manager. The applications are not started."""

    def __init__(self, applications):
        self.applications = applications
        self.pushed_to = {}
        """The scope of each pushed number."""
        self.temporary = set()
        """The numbers that were pushed with a TTL."""
        self.under_one_name = set()
        """The numbers of the renamed setting that were pushed while its old name was unknown, or not needed."""
        self._offsets = count()
        self._stack = ExitStack()

    def __enter__(self):
        self.directory = Path(self._stack.enter_context(TemporaryDirectory()))
        self.fleet = self._stack.enter_context(InMemoryFleet(manual_clock=True))
        self._stack.enter_context(faulty_links(self.fleet))
        self.revisions = Revisions(self.fleet)
        self.surfaces = Surfaces(self.fleet, self.directory)
        self._stack.callback(self.surfaces.close)
        return self

    def __exit__(self, *_):
        self._stack.close()

    def new_number(self, scope, *, is_too_high=False):
        number = (TOO_HIGH if is_too_high else FIRST_PUSHED) + next(self._offsets)
        self.pushed_to[number] = scope
        return number

    def origins(self, value):
        """Return the scopes that the parts of a value were pushed to."""
        return {self.pushed_to[number] for number in pushed_numbers(value)}

    def members(self, scope):
        return [application for application in self.applications if scope in application.scopes]

    def running(self, scope):
        return [application for application in self.members(scope) if application.is_running]

    def lost(self, scope):
        return [application for application in self.members(scope) if application.state is State.LOST]

    def find(self, name):
        """Return the application with this worker name, or None."""
        return next((application for application in self.applications if application.name == name), None)

    def inherited(self, scope):
        """Return the scopes whose values an answer about *scope* includes."""
        if application := self.find(scope):
            return set(application.scopes)
        return {"_all", "app", scope}

    @property
    def knows_both_names(self):
        """Whether an online worker publishes the rename, and some worker has the old name."""
        has_new = any(application.release is Release.NEW for application in self.running("app"))
        return has_new and any(application.release is Release.OLD for application in self.applications)

    def stored(self, scope, key):
        """Return the assignments of a scope that concern a key, in ascending precedence.

        This is all that the model takes on trust. It only decides whether a stated reason exists, never what a worker
        holds. The main model test checks it.
        """
        return [it for it in self.fleet.assignments(scope) if overlap(it.key, key) and not it.is_ended]

    def read_objects(self):
        """Return the settings objects of the running applications."""
        return {application: application.read_object() for application in self.running("app")}
