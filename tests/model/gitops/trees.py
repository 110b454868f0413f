"""Nested dicts, and the paths into them."""

from copy import deepcopy

from pydantic import SecretStr

MISSING = "(missing)"


def overlay(lower, upper):
    if not (isinstance(lower, dict) and isinstance(upper, dict)):
        return deepcopy(upper)
    return deepcopy(lower) | {name: overlay(lower.get(name), value) for name, value in upper.items()}


def nest(path, value):
    return {path[0]: nest(path[1:], value)} if path else value


def look_up(tree, path):
    for name in path:
        tree = tree.get(name, MISSING) if isinstance(tree, dict) else MISSING
    return tree


def list_paths(tree, above=()):
    paths = []
    for name, value in tree.items():
        paths.append((*above, name))
        if isinstance(value, dict):
            paths += list_paths(value, (*above, name))
    return paths


def delete(tree, path):
    """Delete a line, and the headings that are empty without it."""
    *above, name = path
    del look_up(tree, above)[name]
    if above and not look_up(tree, above):
        delete(tree, above)


def flatten(settings):
    """Return the innermost values of a settings object by path, with secrets revealed."""
    tree, values = settings.model_dump(), {}
    for path in list_paths(tree):
        value = look_up(tree, path)
        if isinstance(value, SecretStr):
            values[path] = value.get_secret_value()
        elif not isinstance(value, dict):
            values[path] = value
    return values


def find_differences(one, other):
    """Return the paths at which two results of `flatten` differ."""
    return {path for path in one | other if one.get(path, MISSING) != other.get(path, MISSING)}
