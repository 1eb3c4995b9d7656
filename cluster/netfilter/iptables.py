"""Generates iptables-restore input for raykube's chains, leaving other chains alone.

Chains are described as `Objects`. A chain to which many Services add rules is represented as a map
from match conditions to targets. Chain names are prefixed with their table, as in `nat/NAME`. This
module performs no I/O.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from cluster.netfilter.objects import Objects

_TABLES = ("nat", "filter", "mangle")
_FIRST = "-FIRST"
_UNKNOWN = ("?",)
"""A placeholder for the unknown rules of an existing chain."""


class Hook(NamedTuple):
    """A jump from a built-in chain to one of our chains."""

    table: str
    chain: str
    to: str


def prefix(owner: str) -> str:
    """Return the prefix of the owner's chain names, which are limited to 28 characters."""
    return f"RK-{hashlib.sha256(owner.encode()).hexdigest()[:8]}-"


def first(name: str) -> str:
    """Add a suffix to a chain name, which marks that the jump to this chain must come first."""
    return name + _FIRST


def changes(old: Objects, new: Objects, hooks: Collection[Hook]) -> str:
    """Return the iptables-restore input that changes the rules from `old` to `new`.

    Applying it fails if any of the jumps in `hooks` has been removed from a built-in chain.
    """
    return _text(old, new, {hook: _check(hook) for hook in hooks})


def creation(saved: str, own: str, every: Objects, hooks: Collection[Hook]) -> str:
    """Return iptables-restore input that replaces all chains with the prefix `own`.

    `saved` is the current output of iptables-save.
    """
    rules = list(_rules(saved))
    missing = {
        hook: _insertion(hook, rules) for hook in hooks if (*hook[:2], f"-j {hook.to}") not in rules
    }
    return _text(_present(rules, own), every, missing)


def removal(saved: str, own: str) -> str:
    """Return iptables-restore input that deletes the chains with the prefix `own`.

    The jumps to these chains are deleted too. The result is "" if there are no such chains.
    """
    rules = list(_rules(saved))
    present = _present(rules, own)
    hooks = {
        Hook(table, chain, rule): f"-D {chain} {rule}"
        for table, chain, rule in rules
        if rule.startswith(f"-j {own}") and not chain.startswith(own)
    }
    return _text(present, Objects(), hooks) if present.chains else ""


def _rules(saved: str) -> Iterator[tuple[str, str, str]]:
    """Yield (table, chain, rule) for each rule, and once with an empty rule for each chain."""
    table = ""
    for line in saved.splitlines():
        if line.startswith("*"):
            table = line[1:]
        elif line.startswith(":"):
            yield table, line[1:].split()[0], ""
        elif line.startswith("-A "):
            _, chain, rule = line.split(" ", 2)
            yield table, chain, rule


def _present(rules: Iterable[tuple[str, str, str]], own: str) -> Objects:
    names = (f"{table}/{chain}" for table, chain, _ in rules if chain.startswith(own))
    return Objects(chains=dict.fromkeys(names, _UNKNOWN))


def _check(hook: Hook) -> str:
    """Return iptables commands that fail unless the jump to our chain exists.

    A jump that must come first is also moved to the front, because nodes that start at the same
    time do not see each other's jumps.
    """
    if hook.to.endswith(_FIRST):
        return f"-D {hook.chain} -j {hook.to}\n-I {hook.chain} 1 -j {hook.to}"
    return f"-C {hook.chain} -j {hook.to}"


def _insertion(hook: Hook, rules: Iterable[tuple[str, str, str]]) -> str:
    """Return the command that inserts a jump to our chain before other programs' rules.

    The order matters because Docker's rules match its published ports on all addresses.
    """
    there = [rule for table, chain, rule in rules if (table, chain) == hook[:2] and rule]
    firsts = [at for at, rule in enumerate(there, 1) if rule.endswith(_FIRST)]
    place = 1 if hook.to.endswith(_FIRST) else 1 + max(firsts, default=0)
    return f"-I {hook.chain} {place} -j {hook.to}"


def _text(old: Objects, new: Objects, hooks: dict[Hook, str]) -> str:
    lines: list[str] = []
    for table in _TABLES:
        to_hooks = [line for hook, line in hooks.items() if hook.table == table]
        if found := [*_lines(_of(table, old), _of(table, new), to_hooks)]:
            lines += [f"*{table}", *found, "COMMIT"]
    return "".join(f"{line}\n" for line in lines)


def _of(table: str, objects: Objects) -> Objects:
    """Return the objects of one table, without the table prefix in their names."""
    own = f"{table}/"
    elements = {
        (name.removeprefix(own), key): value
        for (name, key), value in objects.elements.items()
        if name.startswith(own)
    }
    chains = {n.removeprefix(own): r for n, r in objects.chains.items() if n.startswith(own)}
    return Objects(elements, chains)


def _lines(old: Objects, new: Objects, hooks: Iterable[str]) -> Iterator[str]:
    """Yield the iptables-restore lines that change one table from `old` to `new`.

    Each changed chain is declared again, which creates the chain or flushes its rules.
    """
    changed = {name: rules for name, rules in new.chains.items() if old.chains.get(name) != rules}
    gone = old.chains.keys() - new.chains.keys()
    yield from (f":{name} - [0:0]" for name in (*changed, *sorted(gone)))
    yield from hooks
    yield from (f"-D {rule}" for rule in _differing(old, new))
    yield from (f"-A {name} {rule}" for name, rules in changed.items() for rule in rules)
    yield from (f"-A {rule}" for rule in _differing(new, old))
    yield from (f"-X {name}" for name in sorted(gone))


def _differing(these: Objects, others: Objects) -> Iterator[str]:
    for (name, key), value in these.elements.items():
        if others.elements.get((name, key)) != value:
            yield f"{name} {key} {value}"
