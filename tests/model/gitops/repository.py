"""A generated repository: commits and reverts of files. They depend only on the seed, never on what `apply` does."""

from copy import deepcopy

from tests.model.gitops.application import ALL, GROUP, SCOPES, SERVICE, Section
from tests.model.gitops.limits import can_stay
from tests.model.gitops.trees import MISSING, delete, list_paths, look_up, nest, overlay

EDITS = {"set": 8, "delete": 6, "move": 4, "pin": 2, "delete_everywhere": 1, "turn_off": 1, "empty": 1}
"""The weight of each method that edits the files."""


class Repository:
    def __init__(self, application, random):
        self._application, self._random = application, random
        self._lines = application.lines
        self._commits = []

    def commit(self):
        """Return the next files, and the names of the edits that led to them. A bad commit is reverted at once."""
        if not self._commits:
            self._commits.append(self._first_files())
            return self._commits[-1], []
        is_bad = not can_stay(self._application, self._commits[-1])
        if len(self._commits) > 1 and (is_bad or self._chance(0.25)):
            self._commits.pop()
            return self._commits[-1], ["revert"]
        while True:
            files, edits = self._edit(self._commits[-1])
            if files != self._commits[-1] and (can_stay(self._application, files) or self._chance(0.3)):
                self._commits.append(files)
                return files, edits

    def _first_files(self):
        while True:
            files = {ALL: {}, SERVICE: self._generate(self._lines)}
            if self._chance(0.6):
                files[GROUP] = {}
            if can_stay(self._application, files):
                return files

    def _edit(self, parent):
        files, edits = deepcopy(parent), []
        for name in self._random.choices(list(EDITS), EDITS.values(), k=self._random.choice([1, 1, 2, 3])):
            before = deepcopy(files)
            getattr(self, name)(files, self._random.choice([ALL, SERVICE, SERVICE, SERVICE, GROUP, GROUP]))
            if files != before:
                edits.append(name)
        return files, edits

    def set(self, files, scope):
        path = self._choose(list_paths(self._lines))
        _write(files, scope, path, self._generate(look_up(self._lines, path)))

    def delete(self, files, scope):
        if path := self._choose_line(files, scope):
            delete(files[scope], path)

    def delete_everywhere(self, files, scope):
        if path := self._choose_line(files, scope):
            for section in files.values():
                if look_up(section, path) != MISSING:
                    delete(section, path)

    def move(self, files, scope):
        if path := self._choose_line(files, scope):
            _copy(files, scope, path, self._choose([other for other in SCOPES if other != scope]))
            delete(files[scope], path)

    def pin(self, files, scope):
        """Change a value, and give the next narrower scope the old one."""
        path = self._choose_line(files, scope)
        if path and scope != GROUP and look_up(self._lines, path) != MISSING:
            _copy(files, scope, path, SCOPES[SCOPES.index(scope) + 1])
            _write(files, scope, path, self._generate(look_up(self._lines, path)))

    def turn_off(self, files, scope):
        if path := self._choose([path for path in self._list_sections() if look_up(self._lines, path).is_optional]):
            _write(files, scope, path, None)

    def empty(self, files, scope):
        if path := self._choose(self._list_sections()):
            _write(files, scope, path, {})

    def _generate(self, lines):
        if not isinstance(lines, Section):
            return deepcopy(self._choose(lines))
        names = [name for name in lines if name in lines.required or self._chance(0.65)] or list(lines)[:1]
        return {name: self._generate(lines[name]) for name in names}

    def _list_sections(self):
        return [path for path in list_paths(self._lines) if isinstance(look_up(self._lines, path), Section)]

    def _choose_line(self, files, scope):
        return self._choose(list_paths(files.get(scope, {})))

    def _choose(self, options):
        return self._random.choice(options) if options else None

    def _chance(self, share):
        return self._random.random() < share


def _write(files, scope, path, value):
    cleared = overlay(files.get(scope, {}), nest(path, None))
    files[scope] = overlay(cleared, nest(path, value))


def _copy(files, scope, path, target):
    files[target] = overlay(files.get(target, {}), nest(path, look_up(files[scope], path)))
