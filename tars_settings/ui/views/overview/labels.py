"""Short labels for the values in a table's column. Different values never get the same label."""

from collections import defaultdict
from collections.abc import Collection
from itertools import takewhile

MAX_EXCERPT_LENGTH = 24
CONTEXT_LENGTH = 8
"""How many characters to keep, at most, before the first difference between the values.

The text before them is elided, unless it is shorter than this too.
"""


def label_values(texts: Collection[str]) -> dict[str, str]:
    """Return an excerpt of each of the distinct *texts*, from about where they start to differ."""
    prefix = _find_prefix(texts)
    by_excerpt = defaultdict[str, list[str]](list)
    for text in texts:
        rest = f"…{text.removeprefix(prefix)}" if prefix else text
        by_excerpt[cut(rest, MAX_EXCERPT_LENGTH)].append(text)
    labels = {}
    for excerpt, alike in by_excerpt.items():
        if len(alike) == 1:
            labels[alike[0]] = excerpt
            continue
        # These values differ only after the excerpt, so add a second one.
        for text, later in label_values(alike).items():
            labels[text] = excerpt + later.removeprefix("…")
    return labels


def cut(text: str, length: int) -> str:
    """Shorten a text to *length* characters, the last of which is then an ellipsis."""
    return f"{text[: length - 1]}…" if len(text) > length else text


def _find_prefix(texts: Collection[str]) -> str:
    shared = takewhile(lambda chars: len(set(chars)) == 1, zip(*texts, strict=False))
    common = "".join(chars[0] for chars in shared)
    last_separator = max(map(common.rfind, "/.,: "))
    prefix = common[: max(0, last_separator, len(common) - CONTEXT_LENGTH)]
    return prefix if len(texts) > 1 and len(prefix) >= CONTEXT_LENGTH else ""
