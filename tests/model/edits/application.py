"""A generated class, the values to push to it, and the release before it."""

from dataclasses import replace
from functools import partial
from itertools import count

from pydantic import create_model

from tests.model.generated.generator import generate_shape
from tests.model.generated.source_code import run_source
from tests.model.hosts import Joinable
from tests.model.reference import Items
from tests.model.shapes import NUMBER, TEXT

NUMBER_OR_TEXT = "retries"
SUBCLASS = """
class App(App, env_nested_delimiter={delimiter!r}):
    retries: int | str = 'auto'"""


class Application:
    def __init__(self, seed, random):
        self._random = random
        self._numbers = count(1001)
        self._delimiter = random.choice(["_", "__"])
        self.shape = _extend(generate_shape(seed), self._delimiter)
        fields = [key for key in self.shape.keys if all(name.startswith("field") for name in key.split("."))]
        self.leftover_keys = [self._old_name(key) for key in random.sample(fields, 2)]
        """The settings of the earlier release. Each is also a way to type the name of a current setting."""

    def _old_name(self, key):
        """Return a name such as `db_host` for `db.host`, or `PORT` or `model_port` for `port`."""
        if "." in key:
            return key.replace(".", self._delimiter)
        # A worker can still read the upper-case name of a field with an alias, so that name is no leftover.
        has_alias = self.shape.aliases[key] != key
        return key.upper() if not has_alias and self._random.random() < 0.5 else f"model_{key}"

    def define_earlier_release(self):
        return create_model("Earlier", __base__=Joinable, **dict.fromkeys(self.leftover_keys, (str, "")))

    def keys_below(self, key):
        return [other for other in self.shape.keys if other.startswith(f"{key}.")]

    def is_leaf(self, key):
        """Return whether a key takes a single value or a list, and not a model or a dict."""
        return key in self.shape.keys and not self.keys_below(key)

    def new_value(self, key):
        """Return a value for a key. No number or text occurs twice, so each shows where it came from."""
        return self._fill(self._random.choice(self.shape.keys[key]))

    def _fill(self, pattern):
        if isinstance(pattern, dict):
            return {name: self._fill(inner) for name, inner in pattern.items()}
        if isinstance(pattern, list):
            return Items(self._fill(item) for item in pattern)
        if pattern == NUMBER:
            return next(self._numbers)
        if pattern == TEXT:
            return f"text{next(self._numbers)}"
        return pattern


def _extend(shape, delimiter):
    """Give a class a delimiter for nested variables, and a setting that takes both numbers and strings."""
    source = f"{shape.source}\n\n{SUBCLASS.format(delimiter=delimiter)}"
    return replace(
        shape,
        source=source,
        define=partial(run_source, source),
        keys=shape.keys | {NUMBER_OR_TEXT: [NUMBER, TEXT]},
        # A host writes its variables with two underscores.
        environment=shape.environment if delimiter == "__" else {},
    )
