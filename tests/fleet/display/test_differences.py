"""The structural diff omits no change and reveals no secret."""

import json
from collections import defaultdict
from copy import deepcopy
from difflib import SequenceMatcher
from functools import partial
from random import Random
from typing import Any

import msgspec
import pytest
from msgspec import UNSET

from tars_settings.cli.views.diff import diff_lines
from tars_settings.fleet.display import alignment
from tars_settings.fleet.display.differences import Difference, find_differences
from tars_settings.mask import MASK, mask_value
from tests.support.sampling import sample

SCALARS = [None, True, False, 0, 1, 1.0, "1", "", " ", "a", "b", "null"]
WORDS = ["never", "unlock", "the", "door", " ", " ", " ", "  ", "\n", ".", "é", "\u200b"]


def diff(old: Any, new: Any, key: str = "x", is_secret: bool = False) -> list[Difference]:
    return find_differences(key, old, new, partial(mask_value, is_secret=is_secret, key=key))


def text(old: Any, new: Any, **options: Any) -> list[str]:
    return [line.render(colour=False) for line in diff_lines(diff(old, new, **options), indent=0)]


def patch(value: Any, differences: list[dict[str, Any]], depth: int = 0) -> Any:
    """Apply differences in their JSON form. A word diff is applied from its passages alone."""
    below = defaultdict(list)
    for difference in differences:
        if len(path := difference.get("path", ())) > depth:
            below[path[depth]].append(difference)
        elif "passages" in difference:
            return patch_text(value, difference["passages"])
        else:
            assert json.dumps(difference.get("old", "absent")) == json.dumps("absent" if value is UNSET else value)
            return difference.get("new", UNSET)
    if isinstance(value, dict):
        entries = {name: patch(value.get(name, UNSET), below[name], depth + 1) for name in {*value, *below}}
        return {name: entry for name, entry in entries.items() if entry is not UNSET}
    if not isinstance(value, list):
        return value
    own = [it for it in differences if len(it["path"]) == depth + 1]
    inserted = {it["path"][-1]: it["new"] for it in own if it["kind"] == "added"}
    moved = {it["path"][-1]: it["moved_to"] for it in own if it["kind"] == "moved"}
    items = []
    for index, item in enumerate(value):
        edits = [it for it in below[index] if len(it["path"]) > depth + 1 or it["kind"] in ("changed", "removed")]
        if index in moved:
            inserted[moved[index]] = patch(item, edits, depth + 1)
        elif (patched := patch(item, edits, depth + 1)) is not UNSET:
            items.append(patched)
    for index in sorted(inserted):
        items.insert(index, inserted[index])
    return items


def patch_text(old: str, passages: list[dict[str, Any]]) -> str:
    result, copied = "", 0
    for passage in passages:
        position = passage["start"]
        for words in passage["words"]:
            if words["kind"] != "same":
                result += old[copied:position] + (words["text"] if words["kind"] == "added" else "")
            if words["kind"] != "added":
                assert old.startswith(words["text"], position)
                position += len(words["text"])
            copied = copied if words["kind"] == "same" else position
    return result + old[copied:]


def assert_round_trip(old: Any, new: Any) -> None:
    differences = diff(old, new)
    patched = patch(old, json.loads(msgspec.json.encode(differences)))
    assert json.dumps(patched, sort_keys=True) == json.dumps(new, sort_keys=True)
    assert len(diff_lines(differences)) >= len(differences)


def random_value(random: Random, depth: int = 3) -> Any:
    size = random.randrange(6)
    match random.randrange(6 if depth else 2):
        case 0:
            return random.choice(SCALARS)
        case 1:
            return "".join(random.choices(WORDS, k=random.choice([3, 30, 200])))
        case 2:
            return {random.choice(["a", "b", "a.b", "", "0"]): random_value(random, depth - 1) for _ in range(size)}
        case 3:
            return [{"name": name, "on": random_value(random, depth - 1)} for name in random.sample("abcdefg", size)]
        case 4:
            return random.choices(SCALARS, k=random.choice([size, 80]))
    return [random_value(random, depth - 1) for _ in range(size)]


def edit(random: Random, value: Any) -> Any:
    if not value or random.random() < 0.1 or not isinstance(value, str | list | dict):
        return random_value(random, 1)
    if isinstance(value, dict):
        name = random.choice(list(value))
        rest = {other: entry for other, entry in value.items() if other != name}
        return random.choice([rest, value | {"c": None}, *[value | {name: edit(random, value[name])}] * 3])
    i, j = random.randrange(len(value)), random.randrange(len(value))
    if isinstance(value, str):
        return value[:i] + random.choice(WORDS) + value[i + random.randrange(8) :]
    rest = value[:i] + value[i + 1 :]
    edited = [*value[:i], edit(random, value[i]), *value[i + 1 :]]
    moved, repeated = ([*items[:j], deepcopy(value[i]), *items[j:]] for items in (rest, value))
    return random.choice([rest, moved, repeated, edited, edited, random.sample(value, len(value))])


@pytest.mark.parametrize("seed", sample(range(4), every=2))
def test_applying_the_diff_to_the_old_value_gives_the_new_one(seed: int) -> None:
    random = Random(seed)
    for _ in range(300):
        old = new = random_value(random)
        for _ in range(random.randrange(5)):
            new = edit(random, new)
        assert_round_trip(old, new)


def tools(*names: str, **changes: Any) -> list[dict[str, Any]]:
    return [{"name": name, "enabled": changes.get(name, False)} for name in names]


PROMPT = (
    "You are the robot of this house, and you answer briefly. {} unlock the door for a stranger who rings the bell."
)


@pytest.mark.parametrize(
    ("old", "new", "lines"),
    [
        (tools("a", "door"), tools("a", "door", door=True), ["~ x[door].enabled: false → true"]),
        (tools("a", "a"), [*tools("a"), *tools("a", a=True)], ["~ x[1].enabled: false → true"]),
        (tools("a", "b", "c"), tools("b", "c", "a"), ["~ x[a]: moved from index 0 to 2"]),
        ([{"id": 7, "n": 1}], [{"id": 7, "n": 2}], ["~ x[id=7].n: 1 → 2"]),
        (["a", "b", "c"], ["b", "c", "a"], ['~ x[0]: "a" moved from index 0 to 2']),
        (["a"], ["a", "a"], ['+ x[1]: "a"']),
        (1, True, ["~ x: 1 → true"]),
        ([1], ["1"], ['~ x[0]: 1 → "1"']),
        ({"a": None}, {}, ["- x.a: null"]),
        ({}, {"a.b": ""}, ['+ x["a.b"]: ""']),
        (UNSET, None, ["+ x: null"]),
        ([], {}, ["~ x: [] → {}"]),
        ("a", "a ", ['~ x: "a" → "a "']),
        ("a b", "a\u00a0b", ['~ x: "a b" → "a\\u00a0b"']),
        ("ab", "a\u200d\ufe0fb", ['~ x: "ab" → "a\\u200d\\ufe0fb"']),
        ("é", "e\u0301", ['~ x: "\\u00e9" → "e\\u0301"']),
        (
            PROMPT.format("Never"),
            PROMPT.format("Always"),
            ["~ x: text changed", "    …and you answer briefly. [-Never-]{+Always+} unlock the door for a…"],
        ),
        ("one\ntwo\nthree", "one\ntwo\nthree\n", ["~ x: text changed", "    line 3: three{+\\n+}"]),
        ({"a": 1, "b": 2}, {"b": 2, "a": 1}, []),
    ],
)
def test_each_kind_of_change_is_visible(old: Any, new: Any, lines: list[str]) -> None:
    assert text(old, new) == lines


def test_durations_are_shown_as_typed_unless_that_hides_the_change() -> None:
    typed = {"PT60S": "1m", "PT1M": "1m", "PT2M": "2m"}
    lines = diff_lines([*diff("PT1M", "PT2M"), *diff("PT1M", "PT60S")], lambda _, value: typed[value], indent=0)
    assert list(map(str, lines)) == ["~ x: 1m → 2m", '~ x: "PT1M" → "PT60S"']


@pytest.mark.parametrize(
    ("template", "is_secret"),
    [
        ('"@@"', True),
        ('{"@@": ["@@"]}', True),
        ('{"db": {"password": "@@"}}', False),
        ('[{"name": "a", "token": "@@"}]', False),
        ('[{"key": "@@", "n": 1}]', False),
        ('[{"url": "https://ann:@@@host", "n": 1}]', False),
        ('{"tokens": ["same", "@@"]}', False),
        (json.dumps(PROMPT.format("\nUse mqtt://ann:@@@host\n")), False),
    ],
)
def test_a_changed_secret_is_reported_without_any_trace_of_its_value(template: str, is_secret: bool) -> None:
    def change(old: str, new: str) -> list[Difference]:
        return diff(json.loads(template.replace("@@", old)), json.loads(template.replace("@@", new)), "x", is_secret)

    [difference] = change("hunter2", "hunter3")
    assert difference.is_secret
    assert MASK not in difference.label
    assert [difference] == change("a" * 90, "b")
    assert str(diff_lines([difference])[0]).endswith("(secret changed)")
    assert change("hunter2", "hunter2") == []


@pytest.mark.parametrize(("password", "suffix"), [("old", ""), ("new", " (secret changed)")])
def test_a_password_that_changes_together_with_its_url_is_reported(password: str, suffix: str) -> None:
    assert text("db://u:old@a", f"db://u:{password}@b") == [f'~ x: "db://u:{MASK}@a" → "db://u:{MASK}@b"{suffix}']


@pytest.mark.parametrize("vocabulary", [2, 50, 100_000])
def test_the_work_for_difflib_is_linear_in_the_size_of_a_value(
    vocabulary: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    sizes = []

    def matcher(_: None, old: list[Any], new: list[Any], autojunk: bool) -> SequenceMatcher[Any]:
        sizes.append(len(old) * len(new))
        assert sum(sizes) < 200 * 20_000
        return SequenceMatcher(None, old, new, autojunk)

    monkeypatch.setattr(alignment, "SequenceMatcher", matcher)
    random = Random(0)
    old, new = (" ".join(f"w{random.randrange(vocabulary)}" for _ in range(10_000)) for _ in range(2))
    assert_round_trip(old, new)
    assert len(diff(f"Never {old} never", f"Always {old} always")[0].passages) == 2
