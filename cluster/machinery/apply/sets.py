"""Sets of field paths, represented as trees in the fieldsV1 format.

A tree maps path elements (`f:spec`, `k:{"name":"c"}`, `v:"x"`) to subtrees. A path is a member of
the set if its subtree is `{}` or contains the key `"."`. An empty tree at the root is the empty
set. Trees are shared and never modified in place.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import orjson

from cluster.machinery.apply import elements
from cluster.machinery.codec import json_codec

Tree = dict[str, Any]

SELF = "."
LEAF: Tree = {}
MAX_DEPTH = 200


def is_member(node: Tree) -> bool:
    """Return whether the path to this node is itself in the set."""
    return not node or SELF in node


def children(node: Tree) -> Tree:
    """Return a node's children, without the `"."` marker for the node itself."""
    return {element: below for element, below in node.items() if element != SELF}


def union(one: Tree, other: Tree) -> Tree:
    """Return the paths that are in either set."""
    if not one or not other or one is other:
        return one or other
    joined = dict(one)
    for element, node in other.items():
        mine = joined.get(element)
        joined[element] = node if mine is None else _union_nodes(mine, node)
    return joined


def _union_nodes(one: Tree, other: Tree) -> Tree:
    if one == other:
        return one
    if not one or not other:
        return {SELF: LEAF, **(one or other)}
    return union(one, other)


def in_order(tree: Tree) -> Tree:
    """Return the set with its elements sorted as Go clients write them."""
    ordered: Tree = json_codec.loads(orjson.dumps(tree, option=orjson.OPT_SORT_KEYS))
    return ordered


def difference(one: Tree, other: Tree) -> Tree:
    """Return the paths that are only in `one`. Returns `one` itself if the sets are disjoint."""
    left = one
    for element, node in other.items():
        mine = one.get(element)
        if mine is None:
            continue
        rest = _node_difference(mine, node)
        if rest is mine:
            continue
        if left is one:
            left = dict(one)
        if rest is None:
            del left[element]
        else:
            left[element] = rest
    return left


def _node_difference(one: Tree, other: Tree) -> Tree | None:
    """Subtract one tree node from another. Returns None if nothing remains."""
    if not one:
        return None if is_member(other) else one
    if not other:  # a member without children
        if SELF not in one:
            return one
        return children(one)
    rest = difference(one, other)
    if not rest:
        return None
    return LEAF if rest.keys() == {SELF} else rest


def intersection(one: Tree, other: Tree) -> Tree:
    """Return the paths that are in both sets."""
    found: Tree = {}
    for element in one.keys() & other.keys():
        node = _node_intersection(one[element], other[element])
        if node is not None:
            found[element] = node
    return found


def _node_intersection(one: Tree, other: Tree) -> Tree | None:
    both = is_member(one) and is_member(other)
    below = intersection(one, other)
    below.pop(SELF, None)
    if not below:
        return LEAF if both else None
    return {SELF: LEAF, **below} if both else below


def paths(tree: Tree) -> Iterator[tuple[str, ...]]:
    """Yield the paths in a set, as tuples of path elements."""
    for element, node in tree.items():
        if is_member(node):
            yield (element,)
        for below in paths(node):
            if below != (SELF,):
                yield (element, *below)


def from_paths(found: Iterator[tuple[str, ...]]) -> Tree:
    """Build a field set from paths."""
    tree: Tree = {}
    for path in found:
        single: Tree = LEAF
        for element in reversed(path):
            single = {element: single}
        tree = union(tree, single)
    return tree


def is_valid(tree: Any, depth: int = 0) -> bool:
    """Return whether a client's value is a tree with valid elements and limited depth."""
    if not isinstance(tree, dict) or depth > MAX_DEPTH:
        return False
    return all(
        (element == SELF and depth and node == LEAF)
        or (element != SELF and elements.is_valid(element) and is_valid(node, depth + 1))
        for element, node in tree.items()
    )
