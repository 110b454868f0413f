"""Finding statements in source code without parsing the whole module.

A syntax tree takes hundreds of times the memory of its source, and the process rarely returns that memory. The source
is therefore split into logical lines, and only those that may matter are parsed.
"""

import ast
import re
import tokenize
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from typing import NamedTuple

_CLASS = re.compile(r"class\s+(\w+)")
_TARGET = re.compile(r"(\w+)[\s)\\]*[:=]")


class Statement(NamedTuple):
    """A logical line: a simple statement, a decorator, or the header of a compound statement."""

    text: str
    depth: int
    """The number of enclosing blocks."""

    def parse(self) -> list[ast.stmt]:
        """Return the syntax trees, with an empty body for a header. Empty for a clause such as `else`."""
        for suffix in ("", "\n pass", "\nclass _: pass"):
            with suppress(SyntaxError, ValueError):
                return ast.parse(self.text + suffix).body
        return []

    def text_of(self, node: ast.stmt | ast.expr) -> str:
        """Return the lines that contain a node from `parse`."""
        return "\n".join(self.text.split("\n")[node.lineno - 1 : node.end_lineno])


class Outline:
    """The top-level assignments and classes of a module."""

    def __init__(self, source: str) -> None:
        self.classes: dict[str, list[Statement]] = {}
        """The statements of each class, including its decorators and header."""
        self._by_target: dict[str, list[Statement]] = {}
        decorators: list[Statement] = []
        body: list[Statement] | None = None
        for statement in _iter_statements(source):
            if statement.depth:
                if body is not None:
                    body.append(statement)
            elif statement.text.startswith("@"):
                decorators.append(statement)
            elif header := _CLASS.match(statement.text):
                body = self.classes.setdefault(header[1], [])
                body += [*decorators, statement]
                decorators = []
            else:
                body, decorators = None, []
                for name in set(_TARGET.findall(statement.text)):
                    self._by_target.setdefault(name, []).append(statement)

    def assignments(self, name: str) -> list[str]:
        """Return the source of the top-level assignments to a name."""
        return [
            statement.text_of(node)
            for statement in self._by_target.get(name, ())
            for node in statement.parse()
            if isinstance(node, ast.Assign | ast.AnnAssign) and name in defined_names(node)
        ]


@lru_cache(maxsize=16)
def outline(source: str) -> Outline:
    """Return the outline of a module. It ends at the first invalid token."""
    return Outline(source)


def defined_names(node: ast.AST) -> set[str]:
    """Return the names that an assignment or a keyword argument defines."""
    if isinstance(node, ast.keyword):
        return {node.arg or ""}
    targets = node.targets if isinstance(node, ast.Assign) else [node.target] if isinstance(node, ast.AnnAssign) else []
    return {target.id for target in targets if isinstance(target, ast.Name)}


def _iter_statements(source: str) -> Iterator[Statement]:
    lines, depth, first = source.split("\n"), 0, 0
    with suppress(SyntaxError, ValueError, tokenize.TokenError):
        for token in tokenize.generate_tokens((f"{line}\n" for line in lines).__next__) if source else ():
            if token.type in (tokenize.INDENT, tokenize.DEDENT):
                depth += 1 if token.type == tokenize.INDENT else -1
            elif token.type == tokenize.NEWLINE and first:
                yield Statement("\n".join(lines[first - 1 : token.start[0]]).lstrip(), depth)
                first = 0
            elif token.type not in (tokenize.COMMENT, tokenize.NL, tokenize.NEWLINE):
                first = first or token.start[0]
