"""Traverses values according to their merge types, to list their fields or to compare them."""

from __future__ import annotations

from typing import Any

from cluster.machinery.apply import elements, sets
from cluster.machinery.apply.schema import ANY, ListType, MapType, Type, resolve
from cluster.machinery.apply.schema import LEAF as LEAF_TYPE
from cluster.machinery.apply.sets import LEAF, SELF, Tree
from cluster.machinery.codec import json_codec


class DuplicateItems(ValueError):
    """A list in an apply configuration contains the same item twice."""


class Duplicates(tuple[Any, ...]):
    """Items of a stored list that share a key. They are owned together, as one leaf."""


def element_of(kind: ListType, item: Any) -> str:
    """Return the path element of a list item. Raises KeyMissing."""
    if not kind.keys:
        return elements.value(item)
    if not isinstance(item, dict):
        raise elements.KeyMissing("associative list with keys may not have other than objects")
    return elements.key(item, kind.keys, kind.defaults)


def items_of(kind: ListType, items: list[Any], *, unique: bool = False) -> dict[str, Any]:
    """Index a list's items by path element.

    If `unique` is set, repeated items raise DuplicateItems.
    """
    found: dict[str, Any] = {}
    repeated: dict[str, list[Any]] = {}
    for item in items:
        element = element_of(kind, item)
        if element not in found:
            found[element] = item
        elif unique:
            raise DuplicateItems(f"duplicate entries for key {elements.display([element])}")
        else:
            repeated.setdefault(element, [found[element]]).append(item)
    for element, group in repeated.items():
        found[element] = Duplicates(group)
    return found


def fields_of(value: dict[str, Any], kind: MapType, *, unique: bool = True) -> Tree:
    """Return the set of fields that an applied configuration specifies.

    Leaves, list items and map keys are members. A struct is a member only if it is empty.
    """
    tree: Tree = {}
    for name, item in value.items():
        if (below := kind.below(name)) is LEAF_TYPE:
            tree["f:" + name] = LEAF
            continue
        node = _applied_node(item, below, unique)
        if name not in kind.fields:
            node = {SELF: LEAF, **node} if node else LEAF
        if node is not None:
            tree["f:" + name] = node
    return tree


def _applied_node(value: Any, kind: Type, unique: bool) -> Tree | None:
    """Return the field set that an applied value specifies.

    Returns None if it specifies no fields, as an empty keyed list does.
    """
    found = resolve(kind, value)
    if isinstance(found, MapType):
        return (fields_of(value, found, unique=unique) or None) if value else LEAF
    if not isinstance(found, ListType):
        return LEAF
    if unique and not found.keys and None in value:
        raise elements.KeyMissing("associative list without keys has an element that is null")
    tree: Tree = {}
    for element, item in items_of(found, value, unique=unique).items():
        node = _applied_node(item, found.item, unique)
        tree[element] = {SELF: LEAF, **node} if node else LEAF
    return tree or None


def added(value: Any, kind: Type) -> Tree:
    """Return the field set of a value that was added or removed, including all its children."""
    found = resolve(kind, value)
    if isinstance(found, MapType):
        fields, rest = found.fields, found.rest or ANY
        tree: Tree = {SELF: LEAF}
        for name, item in value.items():
            below = fields.get(name) or rest
            tree["f:" + name] = LEAF if below is LEAF_TYPE else added(item, below)
        for name, zero in found.zeros.items():
            if name not in value:
                tree["f:" + name] = added(zero, fields[name])
        return tree if len(tree) > 1 else LEAF
    if isinstance(found, ListType) and value:
        return {SELF: LEAF} | {e: added(i, found.item) for e, i in items_of(found, value).items()}
    return LEAF


def compare(old: dict[str, Any], new: dict[str, Any], kind: MapType) -> tuple[Tree, Tree]:
    """Compare two structs or maps. Returns the added or modified fields, and the removed fields."""
    changed: Tree = {}
    removed: Tree = {}
    zeros = kind.zeros
    for name, after in new.items():
        if name in old or name in zeros:
            before = old[name] if name in old else zeros[name]
            if after is None and before == [] and name in zeros:
                continue  # Upstream stores an empty list as null.
            if not json_codec.same(before, after) if kind.untyped else before != after:
                _compare_values(before, after, kind.below(name), "f:" + name, changed, removed)
        else:
            below = kind.below(name)
            changed["f:" + name] = LEAF if below is LEAF_TYPE else added(after, below)
    for name in old.keys() - new.keys():
        if name not in zeros:
            removed["f:" + name] = added(old[name], kind.below(name))
        elif old[name] not in (zeros[name], []):  # Upstream stores an empty list as null.
            _compare_values(old[name], zeros[name], kind.below(name), "f:" + name, changed, removed)
    return changed, removed


def only_present(changed: Tree, value: Any, kind: Type) -> Tree:
    """Remove the fields that a value lacks from a set that `compare` returned.

    `compare` assumes that a struct has every field that Go serializes. The result of an apply is
    compared before Go decodes it, so its new structs have only the applied fields.
    """
    found = resolve(kind, value)
    if isinstance(found, MapType):
        children = {e: (value[e[2:]], found.below(e[2:])) for e in changed if e[2:] in value}
    elif isinstance(found, ListType):
        children = {e: (item, found.item) for e, item in items_of(found, value).items()}
    else:
        return changed
    tree: Tree = {}
    for element, node in changed.items():
        if element == SELF or (element in children and not node):
            tree[element] = node
        elif element in children and (below := only_present(node, *children[element])):
            tree[element] = LEAF if below.keys() == {SELF} else below
    return tree


def _compare_values(
    before: Any, after: Any, kind: Type, element: str, changed: Tree, removed: Tree
) -> None:
    """Record the differences between two unequal values under `element`."""
    if kind is LEAF_TYPE and type(before) is type(after):
        changed[element] = LEAF
        return
    one, other = resolve(kind, before), resolve(kind, after)
    if one is not other or isinstance(before, Duplicates) != isinstance(after, Duplicates):
        found, lost = _compare_unlike(before, after, kind)
    elif isinstance(one, MapType):
        found, lost = compare(before, after, one)
    elif isinstance(one, ListType):
        found, lost = _compare_lists(before, after, one)
    else:
        changed[element] = LEAF
        return
    if found:
        changed[element] = LEAF if found.keys() == {SELF} else found
    if lost:
        removed[element] = lost


def _compare_unlike(before: Any, after: Any, kind: Type) -> tuple[Tree, Tree]:
    """Compare a map or list with a scalar, and return the changed and the removed fields.

    If the scalar is null, only the entries of the map or list count as differences.
    """
    found, lost = (sets.children(added(value, kind)) for value in (after, before))
    if (before is None and found) or (after is None and lost):
        return found, lost
    return {SELF: LEAF, **found}, lost


def _compare_lists(before: list[Any], after: list[Any], kind: ListType) -> tuple[Tree, Tree]:
    changed: Tree = {}
    removed: Tree = {}
    old, new = items_of(kind, before), items_of(kind, after)
    for element, item in new.items():
        if element not in old:
            changed[element] = added(item, kind.item)
        elif old[element] != item:
            _compare_values(old[element], item, kind.item, element, changed, removed)
    for element in old.keys() - new.keys():
        removed[element] = added(old[element], kind.item)
    return changed, removed
