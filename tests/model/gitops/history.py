"""A repository's commits, applied one by one, with secrets that are pushed by hand in between."""

from random import Random

from tests.model.gitops.application import GROUP, SECRET_FIELDS, SERVICE, SETTINGS, Application
from tests.model.gitops.limits import can_stay
from tests.model.gitops.repository import Repository
from tests.model.gitops.site import Site
from tests.model.gitops.trees import delete, list_paths, look_up, nest, overlay
from tests.model.gitops.trial import Trial
from tests.support.effects import operation

COMMITS = 10


class History:
    """After a refusal or a deviation, the fleet is set right by hand, so each commit is judged by itself."""

    def __init__(self, fleet, directory, seed, pruning):
        self._random = Random(seed)
        self._application = Application(self._random.sample(list(SETTINGS), 3))
        self._site = Site(fleet, self._application, directory, pruning)
        self._files, self._secrets = {}, {}

    def play(self):
        """Yield the finished trial of each commit, with the names of its edits."""
        repository = Repository(self._application, self._random)
        for number in range(COMMITS):
            files, edits = repository.commit()
            if number == 0 and self._random.random() < 0.4:
                self._site.push(SERVICE, files[SERVICE])  # Whole objects, as with `KEY:=JSON`.
            trial = Trial(self._site, self._files, files, self._secrets)
            trial.run()
            yield trial, edits

            has_lost_heading = bool(self._files.keys() - files.keys())
            if can_stay(self._application, files):
                self._files = files
            self._unset_orphaned_secrets()
            if trial.exit_code or trial.violations or trial.limits or has_lost_heading or not self._is_right():
                self._site.reset(overlay(self._secrets, self._files))
            if self._random.random() < 0.3:
                self._push_secret(f"made-up-{number}")

    def _is_right(self):
        return self._site.read_workers() == self._application.predict(self._files, self._secrets)

    def _list_places_for_secrets(self):
        places, inherited = [(SERVICE, "token")], {}
        for scope in (SERVICE, GROUP):
            inherited = overlay(inherited, self._files.get(scope, {}))
            places += [(scope, name, field) for name, field in SECRET_FIELDS.items() if name in inherited]
        return places

    @operation(lambda self: self._site.read_workers())
    def _push_secret(self, secret):
        scope, *path = self._random.choice(self._list_places_for_secrets())
        self._secrets = overlay(self._secrets, nest((scope, *path), secret))
        self._site.push(scope, {".".join(path): secret})

    def _unset_orphaned_secrets(self):
        places = [path for path in list_paths(self._secrets) if isinstance(look_up(self._secrets, path), str)]
        for scope, *path in sorted(set(places).difference(self._list_places_for_secrets())):
            delete(self._secrets, (scope, *path))
            self._site.push(scope, {}, [".".join(path)])
