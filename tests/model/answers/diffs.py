"""Checks that the HTTP preview and the history show the diff that a dry run has shown."""

import re

from tests.model.answers import granted
from tests.model.answers.previews import OTHER_NEW_VALUE, parse_lines
from tests.model.answers.values import canonical, numbers, pushed_numbers


def check_http_preview(preview, answer):
    assert not answer["error"], "the HTTP preview fails, but the dry run passes"
    assert _parse_diff(answer["diff"]) == _to_numbers(preview), "the HTTP preview and the dry run have different diffs"
    caveats = preview["impact"]["caveats"]
    expected = {(name, it["kind"] in OTHER_NEW_VALUE) for it in caveats for name in it["workers"]}
    shown = {(name, it["keeps_value"]) for it in answer["caveats"] for name in it["workers"]}
    assert shown == expected, "the HTTP preview and the dry run name different workers"


def check_http_history(world, preview, result):
    entries = world.surfaces.get("state", scope=result["scope"])["history"]
    (entry,) = (it for it in entries if (it["scope"], it["epoch"]) == (result["scope"], result["epoch"]))
    shown = _parse_diff(entry["diff"])
    for key, sides in _to_numbers(preview).items():
        assert key in shown, f"the history has no line for {key}"
        for stated, expected in zip(shown[key], sides, strict=True):
            is_omitted = not stated and granted.history_omits_default(key, expected)
            assert stated == expected or is_omitted, f"the history has {stated} for {key}, the preview had {expected}"


def check_history(world, preview, result):
    text = world.surfaces.run_for_text("history", result["scope"]).stdout
    (line,) = re.findall(rf" {result['scope']}: revision {result['epoch']}\b(.*)", text)
    for key, sides in _to_numbers(preview).items():
        for expected in sides:
            is_shown = expected <= numbers(line)
            assert is_shown or granted.history_omits_default(key, expected), f"the history lacks {expected} for {key}"


def check_history_record(world, edit, result):
    record = world.surfaces.run("history", edit.scope).data[0]
    assert record["epoch"] == result["epoch"], "the history does not start with the latest push"
    stated = pushed_numbers(record["values"])
    expected = pushed_numbers([value for key, value in edit.values.items() if key not in record["secret"]])
    assert stated == expected or edit.cancelled, "the history has other values than the push"


def _to_numbers(preview):
    """Return the numbers in the old and in the new value, by key."""
    return {canonical(line.key): (numbers(line.old), numbers(line.new)) for line in parse_lines(preview)}


def _parse_diff(diff):
    """Return the same as `_to_numbers`, for a diff of the HTTP API."""
    parsed = {}
    for line in diff:
        old = [piece["text"] for piece in line["pieces"] if piece["role"] in ("old", "inherited")]
        new = [piece["text"] for piece in line["pieces"] if piece["role"] == "new"]
        parsed[canonical(line["label"])] = numbers(old), numbers(new)
    return parsed
