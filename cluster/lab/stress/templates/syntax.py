"""Parses the text of a Go template into a tree."""

from __future__ import annotations

import json
import re
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from cluster.lab.stress.templates.functions import FUNCTIONS

DEPTH_MAX = 40
_OPEN = re.compile(r"\{\{(-\s)?")
_COMMENT = re.compile(r"/\*.*?\*/(?=(\s-)?\}\})", re.DOTALL)
_CLOSE = re.compile(r"\s*?(\s-)?\}\}")
_TOKEN = re.compile(
    r"""\s*( "(?:[^"\\\n]|\\.)*" | `[^`]*` | := | [=,|(] | \)(?:\.\w+)*
    | -?\d[\w.]* | \$\w*(?:\.\w+)* | (?:\.\w+)+ | \. | \w+ )""",
    re.VERBOSE,
)
_CONSTANTS = {"true": True, "false": False, "nil": None}
_SPACE = " \t\r\n"


class TemplateError(ValueError):
    """An error whose message starts with the template's file and line."""


@dataclass(frozen=True)
class Literal:
    value: Any


@dataclass(frozen=True)
class Reference:
    """A chain of field accesses on a variable, the dot (`"."`) or the result of a pipeline."""

    base: str | Pipeline
    fields: list[str]


@dataclass(frozen=True)
class Function:
    name: str


@dataclass(frozen=True)
class Pipeline:
    commands: list[list[Literal | Reference | Function]]


@dataclass
class Node:
    """A node of the syntax tree. `kind` is text, value, if, with, range, template or define."""

    kind: str
    place: str
    text: str = ""
    pipeline: Pipeline | None = None
    variables: list[str] = field(default_factory=list)
    declares: bool = True
    body: list[Node] = field(default_factory=list)
    otherwise: list[Node] = field(default_factory=list)


Piece = tuple[str, str | deque[str]]
"""A place, with the text or the tokens of the action that is there."""


def parse(source: str, path: str) -> list[Node]:
    """Parse a template into a list of nodes. Raises TemplateError."""
    nodes, closing = _block(_pieces(source, path), 0)
    if closing:
        raise TemplateError(f"{closing[0]}: unexpected {{{{{closing[1][0]}}}}}")
    return nodes


def _pieces(source: str, path: str) -> Iterator[Piece]:
    at, trims, line, counted = 0, False, 1, 0
    while True:
        opening = _OPEN.search(source, at)
        end = opening.start() if opening else len(source)
        text = source[at:end].lstrip(_SPACE * trims)
        line, counted = line + source.count("\n", counted, end), end
        place = f"{path}:{line}"
        yield place, text.rstrip(_SPACE) if opening and opening[1] else text
        if not opening:
            return
        comment = _COMMENT.match(source, opening.end())
        at, tokens = (comment or opening).end(), deque[str]()
        while not (closing := _CLOSE.match(source, at)):
            if not (token := _TOKEN.match(source, at)):
                found = source[at : at + 20].strip().partition("\n")[0] or "the end of the file"
                raise TemplateError(f"{place}: unclosed action or unsupported syntax at {found!r}")
            tokens.append(token[1])
            at = token.end()
        at, trims = closing.end(), bool(closing[1])
        if not comment:
            yield place, tokens


def _block(pieces: Iterator[Piece], depth: int) -> tuple[list[Node], tuple[str, deque[str]] | None]:
    """Parse nodes up to the next `else` or `end`, and return them with the closing action."""
    nodes = []
    for place, piece in pieces:
        if isinstance(piece, str):
            nodes.append(Node("text", place, piece))
        elif piece and piece[0] in ("else", "end"):
            return nodes, (place, piece)
        else:
            nodes.append(_action(place, piece, pieces, depth))
    return nodes, None


def _action(place: str, tokens: deque[str], pieces: Iterator[Piece], depth: int) -> Node:
    is_keyword = tokens and tokens[0] in ("if", "with", "range", "template", "define")
    node = Node(tokens.popleft() if is_keyword else "value", place)
    try:
        _arguments(node, tokens, depth)
    except ValueError as error:
        raise TemplateError(f"{place}: {error}") from None
    if node.kind in ("value", "template"):
        return node
    node.body, closing = _block(pieces, depth + 1)
    if closing and closing[1][0] == "else":
        closing[1].popleft()
        if closing[1] and closing[1][0] in ("if", "with"):
            node.otherwise = [_action(*closing, pieces, depth + 1)]
            return node
        if not closing[1]:
            node.otherwise, closing = _block(pieces, depth + 1)
    if not closing or [*closing[1]] != ["end"]:
        raise TemplateError(f"{place}: {{{{{node.kind}}}}} has no matching {{{{end}}}}")
    return node


def _arguments(node: Node, tokens: deque[str], depth: int) -> None:
    if node.kind in ("template", "define"):
        if not tokens or tokens[0][0] not in '"`':
            raise ValueError(f"{node.kind} needs a name in quotes")
        node.text = _literal(tokens.popleft())
        if not tokens:
            return
    for width in (1, 3) if node.kind == "range" else (1,):
        if len(tokens) > width and tokens[width] in (":=", "=") and tokens[0][0] == "$":
            node.variables = [tokens.popleft() for _ in range(width)][::2]
            node.declares = tokens.popleft() == ":="
    node.pipeline = _pipeline(tokens, depth)
    if tokens:
        raise ValueError(f"unexpected {tokens[0]!r}")


def _pipeline(tokens: deque[str], depth: int) -> Pipeline:
    if depth > DEPTH_MAX:
        raise ValueError(f"more than {DEPTH_MAX} levels of nesting")
    commands: list[list[Literal | Reference | Function]] = [[]]
    while tokens and tokens[0][0] != ")":
        if (token := tokens.popleft()) == "|":
            commands.append([])
        else:
            commands[-1].append(_operand(token, tokens, depth))
    for number, command in enumerate(commands):
        if not command:
            raise ValueError("a value is missing")
        if (number or len(command) > 1) and not isinstance(command[0], Function):
            raise ValueError("only a function can take arguments")
    return Pipeline(commands)


def _operand(token: str, tokens: deque[str], depth: int) -> Literal | Reference | Function:
    if token == "(":
        inner = _pipeline(tokens, depth + 1)
        if not tokens:
            raise ValueError("a parenthesis is not closed")
        return Reference(inner, tokens.popleft().split(".")[1:])
    if token[0] in ".$":
        base, *fields = token.split(".")
        return Reference(base or ".", [*filter(None, fields)])
    if token in FUNCTIONS:
        return Function(token)
    if token[0].isalpha() and token not in _CONSTANTS:
        raise ValueError(f"unknown or unsupported function or keyword {token!r}")
    return Literal(_literal(token))


def _literal(token: str) -> Any:
    if token in _CONSTANTS:
        return _CONSTANTS[token]
    if token[0] == "`":
        return token[1:-1]
    try:
        return json.loads(token, strict=False)
    except ValueError:
        raise ValueError(f"unsupported syntax at {token!r}") from None
