"""Random pushes to a nested dict named `routes`, and what they do to a plain Python dict."""

from copy import deepcopy
from random import Random
from typing import Any

NAMES = ("/api", "*", "gpt", "gpt-4", "z")
"""`gpt-4.x` sorts before `gpt.x`, although `gpt` sorts before `gpt-4`."""
INNER_NAMES = ("x", "y", "a-b")


def draw_changes(random: Random, routes: dict[str, Any]) -> tuple[dict[str, Any], tuple[str, ...]]:
    """Return the values and the unset keys of a push. It never empties an entry, which could remove that entry."""

    def draw_entry() -> dict[str, int]:
        return {name: random.randrange(10**6) for name in random.sample(INNER_NAMES, random.randint(1, 3))}

    if random.random() < 0.08:
        return {"routes": {name: draw_entry() for name in random.sample(NAMES, 3)}}, ()
    if routes and random.random() < 0.04:
        return {}, ("routes",)
    values: dict[str, Any] = {}
    unset = []
    for name in random.sample(NAMES, random.choice([1, 1, 2, 3])):
        action = random.choice(["set", "set inside", "set inside", "unset", "unset inside"])
        if action == "unset" and name in routes:
            unset.append(f"routes.{name}")
        elif action == "unset inside" and len(routes.get(name, ())) > 1:
            unset.append(f"routes.{name}.{random.choice(list(routes[name]))}")
        elif action == "set":
            values[f"routes.{name}"] = draw_entry()
        else:
            values[f"routes.{name}.{random.choice(INNER_NAMES)}"] = random.randrange(10**6)
    return values, tuple(unset)


def apply_changes(routes: dict[str, Any], values: dict[str, Any], unset: tuple[str, ...]) -> dict[str, Any]:
    """Return a copy of the dict after a push, whose keys apply in alphabetical order."""
    root = {"routes": deepcopy(routes)}
    for key in sorted([*values, *unset]):
        *parents, name = key.split(".")
        level = root
        for parent in parents:
            level = level.setdefault(parent, {})
        if key in values:
            level[name] = deepcopy(values[key])
        else:
            del level[name]
    return root.get("routes", {})
