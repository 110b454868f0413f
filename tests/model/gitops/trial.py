"""The invariants of `apply` with pruning, checked for one commit.

1. Exit code 0 means that each worker equals plain pydantic-settings, built from the files and the pushed secrets.
2. A refused push has changed nothing, and the remedy that the error names works.
3. No callback sees a value that is neither the old nor the new one, except in a section that several scopes add or
   remove together, if no order of the pushes avoids that.
4. A second dry run finds no drift, and neither does one of the file from `list --save`.
"""

import re
from copy import deepcopy
from itertools import permutations

from tests.model.gitops.application import ALL, GROUP, SCOPES, SECRET_FIELDS, WORKERS
from tests.model.gitops.limits import Limit, can_stay, find_unsupported
from tests.model.gitops.trees import MISSING, delete, find_differences, list_paths, look_up, nest, overlay

MAX_REMEDIES = 5


class Trial:
    """The step from the *old* files to *files*. *secrets* were pushed by hand, and are a tree by scope too."""

    def __init__(self, site, old, files, secrets):
        self._site, self._old, self._files, self._secrets = site, old, files, deepcopy(secrets)
        self._changed_scopes = [scope for scope in SCOPES if old.get(scope, {}) != files.get(scope, {})]
        self.log = [f"from {old}", f"to {files}", f"with {secrets}"]
        self.violations, self.limits = set(), set()

    def run(self):
        site = self._site
        site.take_callbacks()
        self._before, revisions = site.read_workers(), site.read_revisions()
        self.exit_code = self._apply()
        self.pushed_scopes = [scope for scope, now in site.read_revisions().items() if now != revisions[scope]]
        if self.exit_code:
            self._check_that_nothing_changed()
            self._check_reason_and_remedy()
        else:
            self._check_values()
            self._check_callbacks()
            self._check_drift()

    def _apply(self, *options):
        result = self._site.apply(self._files, *options)
        self._output = result.output
        self.log.append(f"exit code {result.exit_code}: {result.output}")
        return result.exit_code

    def _predict(self, pushed_scopes=SCOPES):
        """Return the workers' values once these scopes have their new sections, or None if they are invalid."""
        files = self._old | {scope: self._files.get(scope, {}) for scope in pushed_scopes}
        return self._site.application.predict(files, self._secrets)

    # Invariant 1

    def _check_values(self):
        expected = self._predict()
        if expected is None:
            self.violations.add("invalid files pass")
            return
        for worker, held in self._site.read_workers().items():
            for path in find_differences(held, expected[worker]):
                self.violations.add("a worker differs from the files")
                self.log.append(f"{worker} has {path} = {held.get(path, MISSING)}")

    def _is_group_unlisted(self):
        return self._site.pruning == "--prune" and GROUP in self._changed_scopes and GROUP not in self._files

    def _list_whole_objects(self):
        """Return the scope and key of each setting that was pushed whole, and may contain a secret."""
        objects = []
        for scope in SCOPES:
            for key, value in self._site.read_pushed(scope).items():
                if (key in SECRET_FIELDS and value is not None) or "Authorization" in str(value):
                    objects.append((scope, key))
        return objects

    def _has_kept_object(self):
        return any(not self._files.get(scope, {}).get(key) for scope, key in self._list_whole_objects())

    def _has_orphaned_secret(self):
        return any(look_up(self._files, path[:2]) in (MISSING, {}) for path in self._list_inner_secrets())

    def _list_inner_secrets(self):
        return [path for path in list_paths(self._secrets) if len(path) == 3]

    # Invariant 2

    def _check_that_nothing_changed(self):
        if not self.pushed_scopes:
            if self._site.read_workers() != self._before:
                self.violations.add("a refusal has changed a worker")
        elif not self._site.has_rejections() and set(self._changed_scopes) - set(self.pushed_scopes):
            self.limits.add(Limit.LATE_REFUSAL)
        elif self._predict(self.pushed_scopes) is None and self._predict(self.pushed_scopes[-1:]) is not None:
            self.limits.add(Limit.INVALID_ONLY_TOGETHER)
        elif self._predict() is None and not can_stay(self._site.application, {ALL: self._old.get(ALL, {})}):
            self.limits.add(Limit.INVALID_INHERITED_VALUE)
        else:
            self.violations.add("published, then rejected")

    def _check_reason_and_remedy(self):
        if self._predict() is None:
            # Only a kept secret can make valid files invalid. The remedy for other files is to revert them.
            if can_stay(self._site.application, self._files):
                self._check_remedy()
        elif unsupported := find_unsupported(self._files):
            self.limits.add(unsupported)
        else:
            if self._is_group_unlisted():
                self.limits.add(Limit.UNLISTED_SCOPE)
            elif self._has_kept_object() or self._has_orphaned_secret():
                self.limits.add(Limit.KEPT_OBJECT)
            elif self._find_empty_sections():
                self.limits.add(Limit.EMPTY_SECTION)
            elif any(self._predict([scope]) is None for scope in self._changed_scopes):
                self.limits.add(Limit.VALID_ONLY_TOGETHER)
            elif not self._has_safe_order(self._changed_scopes, self._predict()):
                self.limits.add(Limit.NO_SAFE_ORDER)
            elif not self._find_erased_secrets():
                self.violations.add("valid files are refused")
            self._check_remedy()

    def _find_empty_sections(self):
        return re.findall(r"`(\S+): {}` of ([\w@]+)", self._output)

    def _find_erased_secrets(self):
        return re.findall(r"(\S+) of (\S+) holds a secret", self._output)

    def _check_remedy(self):
        """Do what each error says. `--no-strict` and `--force` are the last resort."""
        options, earlier_errors = [], set()
        remedies = (self._unset_secrets, self._fill_empty_sections, self._add_empty_group)
        for _ in range(MAX_REMEDIES):
            is_new = self._output not in earlier_errors
            earlier_errors.add(self._output)
            has_acted = is_new and any(remedy() for remedy in remedies)
            if not has_acted:
                options += [option for option in ("--no-strict", "--force") if option in self._output]
            if self._apply(*options) == 0:
                self._check_values()
                return
        self.violations.add("the remedy fails")

    def _unset_secrets(self):
        places = [(scope, *key.split(".")) for key, scope in self._find_erased_secrets()]
        for scope, key in re.findall(r"`tars-settings unset (\S+) (\S+)`", self._output):
            places.append((scope, *key.split(".")))
        if "unset its secrets" in self._output:
            places += [path for path in self._list_inner_secrets() if look_up(self._files, path[:2]) == MISSING]
        for scope, *path in places:
            self._site.run("unset", scope, ".".join(path))
            if look_up(self._secrets, (scope, *path)) != MISSING:
                delete(self._secrets, (scope, *path))
        return bool(places)

    def _add_empty_group(self):
        if f"{GROUP} has no section" not in self._output:
            return False
        self._files = self._files | {GROUP: {}}
        return True

    def _fill_empty_sections(self):
        sections = self._find_empty_sections()
        for key, scope in sections:
            path = key.split(".")
            assert look_up(self._files[scope], path) == {}, self.log
            name, values = next(iter(look_up(self._site.application.lines, path).items()))
            self._files = overlay(self._files, nest((scope, *path, name), values[0]))
        return bool(sections)

    # Invariant 3

    def _check_callbacks(self):
        seen, after = self._site.take_callbacks(), self._site.read_workers()
        for worker, states in seen.items():
            before, passing = self._before[worker], set()
            for state in states:
                passing |= _find_passing(before, state, after[worker])
            if not passing:
                continue
            # A path is missing from the old or the new values if its section is being added or removed.
            is_in_section = not any(path in before and path in after[worker] for path in passing)
            if is_in_section and not self._has_safe_order(self.pushed_scopes, after):
                self.limits.add(Limit.PART_OF_SECTION)
            else:
                self.violations.add("a third value in passing")
                self.log.append(f"{worker} saw {states}")

    def _has_safe_order(self, scopes, after):
        return any(self._is_safe(order, after) for order in permutations(scopes))

    def _is_safe(self, order, after):
        for count in range(1, len(order)):
            between = self._predict(order[:count])
            if between is None or any(_find_passing(self._before[it], between[it], after[it]) for it in WORKERS):
                return False
        return True

    # Invariant 4

    def _check_drift(self):
        if self._apply("--dry-run"):
            self.violations.add("drift after apply")
        exit_code = self._site.compare_saved_file()
        # A saved file omits an object that may contain a secret, and so lacks the object's other fields.
        if exit_code == 1 and self._list_whole_objects():
            self.limits.add(Limit.KEPT_OBJECT)
        elif exit_code:
            self.violations.add("a saved file differs")


def _find_passing(before, state, after):
    return find_differences(before, state) & find_differences(state, after)
