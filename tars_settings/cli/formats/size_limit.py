"""The limit on how much data an input file may expand to, shared by YAML, TOML, .env and backup files."""

import re
from collections.abc import Iterable
from typing import Any

from tars_settings.limits import MAX_BLANKS, MAX_EXPANDED_BYTES, MAX_NESTING, VALUE_OVERHEAD_BYTES

_TOML_TOKEN = re.compile(
    r"""
      "{3} (?: [^"\\] | \\. | "(?!"{2}) )*+ "{0,5}  # a multi-line string
    | '{3} (?: [^'] | '(?!'{2}) )*+ '{0,5}
    | " (?: [^"\\\n] | \\. )*+ "?                   # a string
    | ' [^'\n]*+ '?
    | \# [^\n]*+                                    # a comment
    | (?P<dot> \. )
    | (?P<separator> [=,\n] )
    """,
    re.VERBOSE | re.DOTALL,
)
"""Matches the dots and separators of TOML, and the strings and comments in which dots do not count.

Closing quotes are optional, so that an unclosed string is not scanned twice. The parser reports the missing quote.
"""


def require_short_toml_keys(text: str) -> None:
    """Raise RecursionError if a dotted key is nested too deeply. `tomllib` needs quadratic memory for such a key."""
    dots = 0
    for token in _TOML_TOKEN.finditer(text):
        if token["separator"]:
            dots = 0
        elif token["dot"]:
            dots += 1
            if dots > MAX_NESTING:
                raise RecursionError


def require_short_blanks(text: str) -> None:
    """Raise ValueError for a long run of blanks in a .env file. python-dotenv needs quadratic time for it."""
    for blanks in re.finditer(r"[^\S\r\n]+", text):
        if len(blanks[0]) > MAX_BLANKS:
            line = text.count("\n", 0, blanks.start()) + 1
            raise ValueError(
                f"line {line}: more than {MAX_BLANKS:,} blanks in a row. Use YAML, TOML or JSON for this value"
            )


def require_short_names(content: object) -> None:
    """Raise ValueError if a parsed file's dotted names are too large in total. Each repeats all the names above it."""
    budget = Budget("its nested names expand to", "Use shorter names")
    pending = [(content, 0)]
    while pending:
        value, parent_length = pending.pop()
        if isinstance(value, dict):
            for name, inner in value.items():
                length = parent_length + len(str(name))
                budget.spend(length)
                pending.append((inner, length))


class Budget:
    """Counts the expanded size of one file. The *cause* and *remedy* make up the error message."""

    def __init__(self, cause: str, remedy: str) -> None:
        self.spent_bytes = 0
        self._message = f"{cause} more than {MAX_EXPANDED_BYTES:,} bytes. {remedy}"

    def spend(self, size_bytes: int, values: int = 0) -> None:
        """Count data before it is built. Raises ValueError once the total exceeds the limit."""
        self.spent_bytes += size_bytes + values * VALUE_OVERHEAD_BYTES
        if self.spent_bytes > MAX_EXPANDED_BYTES:
            raise ValueError(self._message)


class YamlBudget(Budget):
    """Measures a YAML file from its parser events, before it is loaded.

    Measuring the loaded data would be too late, because PyYAML expands `<<` and recurses while it loads.
    """

    def __init__(self) -> None:
        super().__init__("its anchors expand to", "Use fewer aliases, or split the file")

    def spend_events(self, events: Iterable[Any]) -> None:
        """Count a stream of events. Raises ValueError as `spend` does, and RecursionError for deep nesting."""
        import yaml  # Imported lazily to keep startup fast.

        sizes: dict[str | None, int] = {}
        parents: list[tuple[str | None, int]] = []
        for event in events:
            start = self.spent_bytes
            if isinstance(event, yaml.AliasEvent):
                if any(anchor == event.anchor for anchor, _ in parents):
                    raise RecursionError
                # An alias costs as much as its anchor. An unknown alias costs nothing, as the loader will reject it.
                self.spend(sizes.get(event.anchor, 0))
            elif isinstance(event, yaml.ScalarEvent):
                self.spend(len(event.value.encode(errors="replace")), values=1)
                sizes[event.anchor] = self.spent_bytes - start
            elif isinstance(event, yaml.CollectionStartEvent):
                self.spend(0, values=1)
                parents.append((event.anchor, start))
                if len(parents) > MAX_NESTING:
                    raise RecursionError
            elif isinstance(event, yaml.CollectionEndEvent):
                anchor, start = parents.pop()
                sizes[anchor] = self.spent_bytes - start
