"""Fields in which 0 means "absent": the source of since.json (W1, W9). Each case states its result."""

from tests.vectors.scopes import NOW, Json, push

MINUTE_AGO, HOUR_AGO, DAY_AGO = NOW - 60, NOW - 3600, NOW - 86_400


def epochs() -> list[Json]:
    ahead = push(5000, {"a": 1}, at=NOW - 100)
    # The start is 600 seconds after the fleet's creation.
    cases: list[tuple[str, Json, list[Json], int]] = [
        ("`since` is absent in a new fleet", {"at": MINUTE_AGO}, [], 1),
        ("`since` is 0 in a new fleet", {"at": MINUTE_AGO, "since": 0}, [], 1),
        ("`since` is set in a new fleet", {"at": MINUTE_AGO, "since": NOW - 300}, [], 1),
        ("`since` is absent after an hour", {"at": HOUR_AGO}, [], 3000),
        ("`since` is 0 after an hour", {"at": HOUR_AGO, "since": 0}, [], 3000),
        ("`since` counts instead of `at`", {"at": MINUTE_AGO, "since": DAY_AGO}, [], 85_800),
        ("`since` counts even if `at` is earlier", {"at": DAY_AGO, "since": HOUR_AGO}, [], 3000),
        ("`since` is 1, a time in 1970", {"at": HOUR_AGO, "since": 1}, [], NOW - 601),
        ("`since` is two days ahead", {"at": HOUR_AGO, "since": NOW + 2 * 86_400}, [], 1),
        ("`since` is 0 in a scope with a lead", {"at": HOUR_AGO, "since": 0}, [ahead], 5100),
        ("`time` is 0", {"at": HOUR_AGO}, [ahead | {"time": 0}], 5100),
        ("`time` counts instead of `at`", {"at": HOUR_AGO}, [ahead | {"time": NOW - 40}], 5040),
    ]
    return [
        {"name": name, "trust": trust, "deltas": deltas, "now": NOW, "epoch": epoch}
        for name, trust, deltas, epoch in cases
    ]


def revisions() -> list[Json]:
    in_order = {
        "revision": 9,
        "unseen": [{"revision": 9, "epochs": []}],
        "next": {"epoch": 10, "after": 0, "merged": []},
    }
    late = {
        "revision": 10,
        "unseen": [{"revision": 9, "epochs": [5]}, {"revision": 10, "epochs": []}],
        "next": {"epoch": 11, "after": 9, "merged": [5]},
    }
    cases: list[tuple[str, Json, Json]] = [
        ("`after` is absent", {}, in_order),
        ("`after` is 0", {"after": 0}, in_order),
        ("`after` names the previous push", {"after": 5}, in_order),
        ("`after` skips a push", {"after": 4}, late),
    ]
    ann = {"writer": "ann", "deltas": [push(4, {"a": 1}), push(5, {"a": 2})]}
    return [
        {"name": name, "journals": [ann, {"writer": "ben", "deltas": [push(9, {"b": 1}, **fields)]}], **expected}
        for name, fields, expected in cases
    ]
