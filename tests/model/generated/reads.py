"""Checks that `get` and `list` agree with each other, and with what the applications hold."""

import json

from tests.model.hosts import holds, includes, normalise, to_key
from tests.model.reference import UNSET, look_up, overlaps

MASK = "**********"
UNKNOWN = 5
"""The exit code of `get` if it cannot tell the value."""
CAUSES = ("is not published", "may not be in use", "Only some fields")
"""The warnings that go with that exit code."""


def check_reads(machine, operator, scope, field):
    """Check the answers about the settings in a top-level field, or about all settings if *field* is None."""
    table = operator.run("list", scope, "--all", "--reveal").stdout
    lines = {line.split()[0]: line for line in table.splitlines()}
    for row in operator.read("list", scope, "--all", "--reveal"):
        if field in (None, to_key(row["key"])[0]):
            _check_setting(machine, operator, scope, row, lines[row["key"]])


def _check_setting(machine, operator, scope, row, line):
    key = to_key(row["key"])
    command = f"get {scope} {row['key']}"
    output = operator.run(*command.split(), "--reveal", "--json")
    expected_codes = {UNKNOWN} if any(cause in output.stderr for cause in CAUSES) else {0}
    if "is not in use as pushed" in output.stderr:
        expected_codes.add(UNKNOWN)  # It fails only if that is true of all workers.
    assert output.exit_code in expected_codes, f"{command} exits with {output.exit_code}: {output.stderr}"
    stated = json.loads(output.stdout)
    is_empty = "is empty" in output.stderr and not stated  # `list` has no value for `default_factory=list`.
    assert stated == row["value"] or is_empty, f"{command} prints {stated}, and list has {row['value']}"
    if overlaps(key, *map(to_key, machine.shape.derived)) and scope != "app@witness":
        return  # Only a query shows what a validator has chosen.

    stated = machine.shape.without_aliases(stated)
    outliers = {name for group in row["outliers"] for name in group["workers"]}
    for host in machine.hosts:
        if not host.live or scope not in host.scopes or f"app@{host.name}" in outliers:
            continue
        state = machine.states[host.name]
        held = look_up(state.tree, key)
        if machine.ignores_a_field(host, state):
            continue
        problem = f"{command} prints {stated}, but {host.name} holds {held}"
        if row["is_partial"]:
            assert holds(state, key, stated) or held is UNSET, problem
            assert output.exit_code == 5, f"{problem}, and get exits with 0"
            assert "default entries" in line, f"{problem}, and list has no mark: {line}"
        elif not _is_true(stated, held, key, state.types):
            assert stated is None or is_empty, problem
            if "is empty" in output.stderr:
                assert not held, f"{problem}, and get calls it empty"
                assert "empty" in line, f"{problem}, and list has no mark: {line}"
                continue
            assert output.exit_code == 5, f"{problem}, and get exits with 0"
            assert "computed" in line or MASK in line, f"{problem}, and list has no mark: {line}"


def _is_true(stated, held, key, types):
    """Return whether an answer states a value. A model inside a dict or list is shown without its defaults."""
    if held is UNSET:
        return stated is None  # The model that has this field does not exist.
    if isinstance(stated, list) and isinstance(held, list):
        stated, held = dict(enumerate(stated)), dict(enumerate(held))
    if not (isinstance(stated, dict) and isinstance(held, dict)):
        return normalise(stated) == normalise(held)
    if types[key] not in ("dict", "list", "tuple"):
        return includes(held, stated)
    if stated.keys() != held.keys():
        return False
    return all(_is_true(inner, held[name], (*key, name), types) for name, inner in stated.items())
