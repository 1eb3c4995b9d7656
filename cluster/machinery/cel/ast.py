"""The CEL syntax tree. Nodes are compared by identity, and positions count code points."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Literal

MAX_DEPTH = 200
"""Maximum depth of the tree. It is limited because tree walks are recursive."""

Kind = Literal[
    "all", "exists", "exists_one", "map", "filter", "transformList", "transformMap",
    "transformMapEntry", "optMap", "optFlatMap", "sortBy", "bind",
]  # fmt: skip


@dataclass(eq=False, slots=True)
class Node:
    """The base class of expression nodes."""

    position: int

    def children(self) -> Iterator[Node]:
        """Yield the direct children."""
        return iter(())


@dataclass(eq=False, slots=True)
class Constant(Node):
    """A literal; `value` is a CEL value."""

    value: Any


@dataclass(eq=False, slots=True)
class Ident(Node):
    """A variable, a type, or the first part of a qualified name."""

    name: str


@dataclass(eq=False, slots=True)
class Select(Node):
    """A field selection, `operand.field`.

    If `test` is set, it is `has(operand.field)`. If `optional` is set, it is `operand.?field`.
    """

    operand: Node
    field: str
    test: bool = False
    optional: bool = False

    def children(self) -> Iterator[Node]:
        yield self.operand


@dataclass(eq=False, slots=True)
class Call(Node):
    """A call, `target.function(args)` or `function(args)`.

    Operators are calls of functions such as `_+_`. A chain of `&&` or `||` is a single call, so
    that a long chain does not exceed the depth limit.
    """

    function: str
    args: tuple[Node, ...]
    target: Node | None = None

    def children(self) -> Iterator[Node]:
        if self.target is not None:
            yield self.target
        yield from self.args


@dataclass(eq=False, slots=True)
class ListNode(Node):
    """A list literal such as `[a, ?b]`. `optional` holds the indexes of the optional items."""

    items: tuple[Node, ...]
    optional: frozenset[int] = frozenset()

    def children(self) -> Iterator[Node]:
        return iter(self.items)


@dataclass(eq=False, slots=True)
class Entry:
    """One entry of a map. In a struct, `key` is a Constant with the field name."""

    key: Node
    value: Node
    optional: bool = False


@dataclass(eq=False, slots=True)
class MapNode(Node):
    """A map literal `{a: b}`, or a struct literal `Name{a: b}` if `type_name` is set."""

    entries: tuple[Entry, ...]
    type_name: str = ""

    def children(self) -> Iterator[Node]:
        for entry in self.entries:
            if not self.type_name:
                yield entry.key
            yield entry.value


@dataclass(eq=False, slots=True)
class Comprehension(Node):
    """A comprehension macro, `range.kind(names..., [condition,] body)`.

    `condition` is the optional filter of a map or transform macro, and is None otherwise.
    """

    kind: Kind
    range: Node
    names: tuple[str, ...]
    body: Node
    condition: Node | None = None

    def children(self) -> Iterator[Node]:
        yield self.range
        if self.condition is not None:
            yield self.condition
        yield self.body


def depth(node: Node) -> int:
    """Return the depth of the tree, without recursion."""
    level, count = [node], 0
    while level:
        count += 1
        level = [child for parent in level for child in parent.children()]
    return count
