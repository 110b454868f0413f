"""A fleet with one worker in a group and one outside, and the job that applies files to it."""

import json

from tests.model.gitops.application import GROUP, SCOPES, WORKERS, Section
from tests.model.gitops.trees import flatten
from tests.support.command_line import Person
from tests.support.waiting import wait_until


class Site:
    def __init__(self, fleet, application, directory, pruning):
        self.application, self.pruning = application, pruning
        self._fleet, self._directory = fleet, directory
        self._job = Person("job", directory)
        self._workers, self._seen = {}, {}
        for name in WORKERS:
            self._start_worker(name)

    def _start_worker(self, name):
        groups = ["edge"] if GROUP in WORKERS[name] else []
        live = self._workers[name] = self._fleet.join(self.application.model, instance=name, groups=groups)
        self._seen[name] = [flatten(live.current)]
        live.on_change(lambda change: self._seen[name].append(flatten(change.new)))

    def run(self, *arguments):
        """Run a command. Its output is not wrapped."""
        result = self._job.run(*arguments)
        return result._replace(output=" ".join(result.output.split()))

    def apply(self, files, *options):
        file = self._directory / "fleet.json"
        file.write_text(json.dumps(files))
        return self.run("apply", file, self.pruning, "--timeout", "60s", *options)

    def compare_saved_file(self):
        """Return the exit code of a dry run with the file from `list --save`."""
        file = self._directory / "saved.json"
        file.unlink(missing_ok=True)
        assert self.run("list", "--save", file).exit_code == 0
        return self.run("apply", file, self.pruning, "--dry-run").exit_code

    def read_workers(self):
        self._fleet.settle()
        return {name: flatten(live.current) for name, live in self._workers.items()}

    def take_callbacks(self):
        """Return the values that each worker's callback has seen since the last call."""
        held = self.read_workers()
        wait_until(lambda: all(self._seen[name][-1] == held[name] for name in WORKERS))
        seen, self._seen = self._seen, {name: [held[name]] for name in WORKERS}
        return seen

    def has_rejections(self):
        return any(live.status.refused for live in self._workers.values())

    def read_revisions(self):
        self._fleet.settle()
        return {scope: self._fleet.last_epoch(scope) for scope in SCOPES}

    def read_pushed(self, scope):
        """Return a scope's values by the keys under which they were pushed."""
        return {it.key: it.value for it in self._fleet.snapshot(scope).assignments(scope) if not it.is_unset}

    def push(self, scope, values, unset=()):
        self._fleet.settle()
        self._fleet.push(scope, values, unset=unset, force=True)

    def reset(self, sections):
        """Give the fleet these values by hand."""
        for scope in reversed(SCOPES):
            self.push(scope, {}, list(self.application.lines))
        for scope in SCOPES:
            if values := dict(_list_fields(sections.get(scope, {}), self.application.lines)):
                self.push(scope, values)


def _list_fields(tree, lines, prefix=""):
    """Yield the keys and values that push a tree's models field by field."""
    for name, value in tree.items():
        inner = lines.get(name)
        if value and isinstance(inner, Section) and not inner.is_dict:
            yield from _list_fields(value, inner, f"{prefix}{name}.")
        else:
            yield prefix + name, value
