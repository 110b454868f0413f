"""Responses with counts of work, and the verdicts on them (Q7)."""

from tests.vectors.scopes import Json

ROLLOUT = "8b910144"


def item(succeeded: object = 0, failed: object = 0, cancelled: object = 0, **fields: object) -> Json:
    counts = {"succeeded": succeeded, "failed": failed, "cancelled": cancelled}
    work = {"subject": "requests", "pool": "a1", "max_failure_rate": 0.1, "problem": "requests: they fail"}
    return work | {"rollouts": {ROLLOUT: counts}} | fields


def responses() -> list[Json]:
    cases: list[tuple[str, object, bool]] = [
        ("counts of one rollout", [item(410, 2)], True),
        ("no rollout is in progress", [item(rollouts={})], True),
        ("absent counts are 0", [item(rollouts={ROLLOUT: {}})], True),
        ("an unknown field", [item(colour="red")], True),
        ("the largest count", [item(2**53 - 1)], True),
        ("a count that is too large", [item(2**53)], False),
        ("a negative count", [item(failed=-1)], False),
        ("a fraction", [item(0.5)], False),
        ("a rate of 0", [item(max_failure_rate=0)], False),
        ("a rate above 1", [item(max_failure_rate=10)], False),
        ("an empty subject", [item(subject="")], False),
        ("a subject of 65 characters", [item(subject="x" * 65)], False),
        ("17 rollouts", [item(rollouts={str(number): {} for number in range(17)})], False),
        ("an object instead of an array", item(), False),
    ]
    return [{"name": name, "response": {"id": "1f", "work": work}, "valid": valid} for name, work, valid in cases]


def stages() -> list[Json]:
    cases: list[tuple[str, dict[str, list[Json]], bool]] = [
        ("no worker counts", {"pi": []}, True),
        ("no traffic", {"pi": [item()]}, True),
        ("one failure and no success", {"pi": [item(0, 1)]}, False),
        ("two cancellations and no success", {"pi": [item(0, 0, 2)]}, True),
        ("three cancellations and no success", {"pi": [item(0, 0, 3)]}, False),
        ("4 of 30 have failed", {"pi": [item(26, 4)]}, True),
        ("5 of 30 have failed", {"pi": [item(25, 5)]}, False),
        ("hosts are summed", {"pi": [item(0, 1)], "hall": [item(9, pool="b2")]}, True),
        ("a pool counts once", {"pi": [item(3, 2)], "pi~2": [item(3, 2)]}, True),
        ("two pools of a host", {"pi": [item(3, 2)], "pi~2": [item(3, 2, pool="b2")]}, False),
        ("subjects are judged apart", {"pi": [item(0, 1), item(60, subject="probes")]}, False),
        ("another rollout", {"pi": [item(rollouts={"other": {"failed": 9}})]}, True),
    ]
    return [{"name": name, "rollout": ROLLOUT, "work": work, "passes": passes} for name, work, passes in cases]
