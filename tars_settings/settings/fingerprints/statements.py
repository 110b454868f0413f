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
    """The statements of a module, and its top-level assignments and classes."""

    def __init__(self, source: str) -> None:
        self.statements = list(_iter_statements(source))
        self.classes: dict[str, list[Statement]] = {}
        """The statements of each class, including its decorators and header."""
        self._by_target: dict[str, list[Statement]] = {}
        decorators: list[Statement] = []
        body: list[Statement] | None = None
        for statement in self.statements:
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
                body = None
                decorators = []
                for name in set(_TARGET.findall(statement.text)):
                    self._by_target.setdefault(name, []).append(statement)

    def assignments(self, name: str) -> list[str]:
        """Return the source of the top-level assignments to a name."""
        texts = []
        for statement in self._by_target.get(name, ()):
            for node in statement.parse():
                if isinstance(node, ast.Assign | ast.AnnAssign) and name in defined_names(node):
                    texts.append(statement.text_of(node))
        return texts


@lru_cache(maxsize=16)
def outline(source: str) -> Outline:
    """Return the outline of a module. It ends at the first invalid token."""
    return Outline(source)


def defined_names(node: ast.AST) -> set[str]:
    """Return the names that an assignment or a keyword argument defines."""
    if isinstance(node, ast.keyword):
        return {node.arg or ""}
    if isinstance(node, ast.Assign):
        return {target.id for target in node.targets if isinstance(target, ast.Name)}
    if isinstance(node, ast.AnnAssign) and isinstance(node.target, ast.Name):
        return {node.target.id}
    return set()


def _iter_statements(source: str) -> Iterator[Statement]:
    if not source:
        return
    lines = source.split("\n")
    terminated_lines = (f"{line}\n" for line in lines)
    depth = 0
    first_line = None  # The line number at which the current statement began. None between statements.
    with suppress(SyntaxError, ValueError, tokenize.TokenError):
        for token in tokenize.generate_tokens(terminated_lines.__next__):
            line_number, _ = token.start
            if token.type == tokenize.INDENT:
                depth += 1
            elif token.type == tokenize.DEDENT:
                depth -= 1
            elif token.type == tokenize.NEWLINE:
                if first_line is not None:
                    text = "\n".join(lines[first_line - 1 : line_number])
                    yield Statement(text=text.lstrip(), depth=depth)
                first_line = None
            elif first_line is None and token.type not in (tokenize.COMMENT, tokenize.NL):
                first_line = line_number
