"""Merges an apply configuration into a live object, and removes the fields no longer applied.

The inputs are never modified. The result shares unchanged parts with them.
"""

from __future__ import annotations

from collections import deque
from typing import Any

from cluster.machinery.apply import sets
from cluster.machinery.apply.schema import ListType, MapType, Type, resolve
from cluster.machinery.apply.sets import LEAF, SELF, Tree, is_member
from cluster.machinery.apply.walking import element_of, fields_of, items_of


def merge(live: Any, config: Any, kind: Type) -> Any:
    """Merge the configuration into the live value."""
    found = resolve(kind, config)
    if config is None and live and isinstance(resolve(kind, live), MapType | ListType):
        return live  # Null names no entries. `prune` removes those that this manager had applied.
    if resolve(kind, live) is not found:
        return config
    if isinstance(found, MapType):
        merged = dict(live)
        for name, value in config.items():
            merged[name] = merge(live[name], value, found.below(name)) if name in live else value
        return merged
    if isinstance(found, ListType):
        return _merge_lists(live, config, found)
    return config


def _merge_lists(live: list[Any], config: list[Any], kind: ListType) -> list[Any]:
    """Merge two lists in the order of the configuration.

    An item that exists only in the live list keeps its position after its predecessor.
    """
    old, new = items_of(kind, live), items_of(kind, config)
    waiting = deque((element_of(kind, item), item) for item in live)
    shared = deque(element for element in new if element in old)
    merged = []
    for element, item in new.items():
        while waiting and not (shared and waiting[0][0] == shared[0]):
            passed, live_item = waiting.popleft()
            if passed not in new:
                merged.append(live_item)
        merged.append(merge(old[element], item, kind.item) if element in old else item)
        if element in old:
            shared.popleft()
    return merged + [item for element, item in waiting if element not in new]


def prune(value: dict[str, Any], last: Tree, owned: Tree, kind: MapType) -> dict[str, Any]:
    """Remove the fields that the previous apply set and that no manager owns now.

    A struct or list in which no owned field remains is removed with its unowned fields, such as
    defaults.
    """

    def present(obj: dict[str, Any]) -> Tree:
        return _with_parents(fields_of(obj, kind, unique=False), kind)

    last, everything = _with_parents(last, kind), present(value)
    kept = sets.union(present(_without(value, last, kind)), _with_parents(owned, kind))
    remaining = present(_without(value, sets.difference(everything, kept), kind))
    pruned: dict[str, Any] = _without(
        value, sets.intersection(sets.difference(everything, remaining), last), kind
    )
    return pruned


def _with_parents(tree: Tree, kind: Type) -> Tree:
    """Extend a field set with the struct fields that contain its members."""
    if not isinstance(kind, MapType | ListType):
        return tree
    found = dict(tree)
    for element, node in tree.items():
        if node and isinstance(kind, ListType):
            found[element] = _with_parents(node, kind.item)
        elif node and isinstance(kind, MapType):
            below = _with_parents(node, kind.below(element[2:]))
            found[element] = {SELF: LEAF, **below} if element[2:] in kind.fields else below
    return found


def _without(value: Any, unwanted: Tree, kind: Type) -> Any:
    """Return a copy of the value without the fields in the set `unwanted`."""
    found = resolve(kind, value)
    if isinstance(found, MapType):
        nodes = ((name, item, unwanted.get("f:" + name)) for name, item in value.items())
        return {
            name: item if node is None else _without(item, node, found.below(name))
            for name, item, node in nodes
            if node is None or not is_member(node)
        }
    if isinstance(found, ListType):
        pairs = ((item, unwanted.get(element_of(found, item))) for item in value)
        return [
            item if node is None else _without(item, node, found.item)
            for item, node in pairs
            if node is None or not is_member(node)
        ]
    return value
