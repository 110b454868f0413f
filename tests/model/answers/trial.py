"""Runs the dry run of a change, then the change itself, and has everything that they answer checked."""

import json

from tests.model.answers import diffs, granted
from tests.model.answers.changes import Apply, Edit, Push, Rollback
from tests.model.answers.previews import Moment, check_previews
from tests.model.answers.reasons import may_reject, must_reject
from tests.model.answers.releases import NEW_NAME, VALIDATED
from tests.model.answers.results import check_result
from tests.model.answers.values import look_up, pushed_numbers

EXIT_DRIFT = 4


class Trial:
    """One change. *random* chooses the form of the history that is checked."""

    def __init__(self, world, random):
        self._world = world
        self._random = random
        self._run = world.surfaces.run
        self._before = Moment.observe(world)
        self._scopes = {scope for application in world.applications for scope in application.scopes}
        self._temporary_keys = [it.key for scope in self._scopes for it in world.fleet.assignments(scope) if it.for_s]

    def perform(self, change):
        match change:
            case Push():
                self._push(change)
                self._world.revisions.record(change.edit.scope)
            case Rollback():
                self._roll_back(change)
                self._world.revisions.record(change.scope, is_rollback=True)
            case Apply():
                self._apply(change)
                for scope in self._scopes:  # `--prune` also changes scopes that the file does not have.
                    self._world.revisions.record(scope)

    def _push(self, push):
        dry_run = self._dry_run(push.command)
        assert dry_run.exit_code == 0, "the dry run refuses a change of known settings"
        if push.over_http and dry_run.data:
            diffs.check_http_preview(dry_run.data, self._world.surfaces.post("preview", **push.request).data)
            response = self._world.surfaces.post("push", **push.request)
            is_refused, result = response.status != 200, response.data
        else:
            output = self._run(*push.command)
            is_refused, result = not output.records, output.data
            assert output.exit_code == int(is_refused or bool(result and result["refused"])), "the exit code is wrong"
        if is_refused:
            self._check_refusal([push.edit], is_forced=push.force)
        elif dry_run.data is None or result is None:
            assert dry_run.data == result, "only one of the dry run and the command has nothing to do"
            self._check_nothing_to_unset(push.edit)
        else:
            self._check_outcome([push.edit], [dry_run.data], [result])

    def _roll_back(self, rollback):
        renamed = pushed_numbers([it.value for it in self._world.stored(rollback.scope, NEW_NAME)])
        dry_run = self._dry_run(rollback.command)
        output = self._run(*rollback.command)
        assert bool(dry_run.data) == bool(output.data), "only one of the dry run and the rollback has failed"
        if not output.data:
            assert dry_run.exit_code == output.exit_code, "the dry run has another exit code"
            self._check_unchanged("a rollback that failed")
            return
        assert (dry_run.exit_code, output.exit_code) == (0, int(not output.data["is_ok"])), "an exit code is wrong"
        self._world.revisions.check_rollback(rollback, self._world.read_objects())
        pushed = self._world.fleet.history(rollback.scope)[0]
        edit = Edit(rollback.scope, pushed.values, pushed.unset)
        if pushed.for_s:  # Only the rollback of a temporary push has a TTL.
            edit = Edit(edit.scope, cancelled=edit.keys)
        if renamed & self._world.under_one_name:  # A rollback uses the names of the push that it undoes.
            self._world.under_one_name |= pushed_numbers(pushed.values.get(NEW_NAME))
        self._check_outcome([edit], [dry_run.data], [output.data])

    def _apply(self, apply):
        file = self._world.directory / "desired.json"
        file.write_text(json.dumps(apply.desired))
        command = ["apply", file, *apply.options]
        dry_run = self._dry_run(command)
        assert dry_run.records, "the dry run refuses a file of known settings"
        previews = dry_run.data
        assert (dry_run.exit_code == EXIT_DRIFT) == bool(previews), "the exit code contradicts the diff"
        edits = [_parse_edit(preview) for preview in previews]
        output = self._run(*command)
        if not output.records:
            self._check_refusal(edits, is_forced="--force" in apply.options)
            return
        results = [record for record in output.records if "epoch" in record]
        if len(results) < len(previews):
            assert results[-1]["refused"], "apply has stopped without a rejection"
            return
        self._check_outcome(edits, previews, results)
        drift_check = self._dry_run(command)
        assert drift_check.data == [], "the fleet differs from the file that was just applied"
        self._check_exit_code_without_drift(apply, drift_check.exit_code)
        self._check_exit_code_without_drift(apply, output.exit_code)

    def _check_exit_code_without_drift(self, apply, exit_code):
        world, is_certain, is_possible = self._world, False, False
        for scope, values in apply.desired.items():
            for application in world.running(scope):
                is_possible |= any(may_reject(world, application, key) for key in VALIDATED)
                stronger = application.scopes[application.scopes.index(scope) + 1 :]
                for key in values:
                    is_overridden = any(world.stored(other, key) for other in stronger)
                    is_certain |= must_reject(world, application, key) and not is_overridden
        assert int(is_certain) <= exit_code <= int(is_possible), f"apply exits with {exit_code}"

    def _dry_run(self, command):
        objects = self._world.read_objects()
        output = self._run(*command, "--dry-run")
        assert self._world.read_objects() == objects, "a dry run has changed a value"
        return output

    def _check_outcome(self, edits, previews, results):
        check_previews(self._world, previews, self._before, Moment.observe(self._world))
        if len(results) != 1:
            return  # A result describes its own moment, which a later push of the same `apply` has overtaken.
        check_result(self._world, edits[0], results[0])
        self._check_history(edits[0], previews[0], results[0])

    def _check_history(self, edit, preview, result):
        may_differ = granted.history_ignores_temporary_values(edit.keys, self._temporary_keys)
        if result["is_unchanged"]:
            self._check_unchanged("a repeated push")
        elif may_differ or self._random.random() < 0.2:
            diffs.check_history_record(self._world, edit, result)
        else:
            self._random.choice([diffs.check_history, diffs.check_http_history])(self._world, preview, result)

    def _check_refusal(self, edits, *, is_forced):
        assert not is_forced, "a forced change was refused"
        assert granted.preflight_refuses_after_dry_run(self._world, edits), "the dry run passes, but the change fails"
        self._check_unchanged("a refused change")

    def _check_nothing_to_unset(self, edit):
        self._check_unchanged("an unset with nothing to do")
        for application, tree in self._before.objects.items():
            for key in edit.unset:
                is_set = edit.scope in self._world.origins(look_up(tree, key))
                assert not is_set, f"there is nothing to unset, but {application} has {key} from {edit.scope}"

    def _check_unchanged(self, what):
        assert self._world.read_objects() == self._before.objects, f"{what} has changed a value"


def _parse_edit(preview):
    """Return what a dry run says would be pushed."""
    values = {change["key"]: change["new"] for change in preview["changes"] if not change["is_unset"]}
    unset = tuple(change["key"] for change in preview["changes"] if change["is_unset"])
    return Edit(preview["scope"], values, unset)
