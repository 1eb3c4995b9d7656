"""Represents the contents of an nftables table, and generates commands for changes to it.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from cluster.netfilter.families import V4, Family

Element = tuple[str, str]
"""The name of a map or set, and a key in it."""


@dataclass(frozen=True)
class Objects:
    """A collection of nftables elements, chains and sets.

    `elements` holds the value of each map element, or "" for a set element. `chains` holds the
    rules of each chain, and `sets` holds the declaration of each set.
    """

    elements: Mapping[Element, str] = field(default_factory=dict)
    chains: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    sets: Mapping[str, str] = field(default_factory=dict)


def union(parts: Iterable[Objects]) -> Objects:
    elements: dict[Element, str] = {}
    chains: dict[str, tuple[str, ...]] = {}
    sets: dict[str, str] = {}
    for part in parts:
        elements |= part.elements
        chains |= part.chains
        sets |= part.sets
    return Objects(elements, chains, sets)


def commands(table: str, old: Objects, new: Objects, family: Family = V4) -> str:
    """Return the nft commands that change `old` to `new` in one transaction.

    Objects are created before they are referenced, and deleted after their last reference is
    removed.
    """
    return "".join(f"{line}\n" for line in _lines(f"{family.ip} {table}", old, new))


def _lines(table: str, old: Objects, new: Objects) -> Iterator[str]:
    for name, text in new.sets.items():
        if old.sets.get(name) != text:
            yield f"add set {table} {name} {{ {text} }}"
    yield from _add_chains(table, old, new)
    yield from _elements("delete", table, _differing(old, new))
    yield from _elements("add", table, _differing(new, old))
    gone = old.chains.keys() - new.chains.keys()
    yield from (f"flush chain {table} {name}" for name in sorted(gone))
    yield from (f"delete chain {table} {name}" for name in sorted(gone))
    yield from (f"delete set {table} {name}" for name in sorted(old.sets.keys() - new.sets.keys()))


def _add_chains(table: str, old: Objects, new: Objects) -> Iterator[str]:
    changed = {name: text for name, text in new.chains.items() if old.chains.get(name) != text}
    yield from (f"add chain {table} {name}" for name in changed)
    yield from (f"flush chain {table} {name}" for name in changed)
    for name, rules in changed.items():
        yield from (f"add rule {table} {name} {rule}" for rule in rules)


def _differing(these: Objects, others: Objects) -> Mapping[Element, str]:
    return {k: value for k, value in these.elements.items() if others.elements.get(k) != value}


def _elements(verb: str, table: str, elements: Mapping[Element, str]) -> Iterator[str]:
    """Yield one nft command per map, which is much faster than one command per element."""
    by_map: dict[str, list[str]] = {}
    for (name, key), value in elements.items():
        text = f"{key} : {value}" if value and verb == "add" else key
        by_map.setdefault(name, []).append(text)
    for name, texts in by_map.items():
        yield f"{verb} element {table} {name} {{ {', '.join(texts)} }}"
