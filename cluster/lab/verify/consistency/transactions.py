"""Indexes list-append transactions, and infers the dependencies between them.

The argument of `transact` is a list of steps, `["append", key, element]` or `["read", key, None]`.
Its result has one entry per step, which is the list for a read. Elements are unique, so a list
reveals the order of all appends to it (Kingsbury and Alvaro, "Elle", VLDB 2020).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from cluster.lab.verify.consistency.operations import Operation, Witness

_SHOWN_ELEMENTS = 3


class Edge(NamedTuple):
    """Transaction `source` must precede `target`, because of `element` of the list `key`."""

    source: int
    target: int
    kind: str
    key: str = ""
    element: int = 0


class Read(NamedTuple):
    reader: int
    key: str
    elements: list[int]


def steps(transaction: Operation) -> Iterator[tuple[str, str, Any]]:
    """Yield the appends of a transaction and, if it has committed, the reads with their lists."""
    for number, (function, key, element) in enumerate(transaction.arguments[0]):
        if function == "append":
            yield function, key, element
        elif transaction.outcome == "ok":
            yield function, key, transaction.result[number] or []


class Transactions:
    """A history, in which transactions are identified by their position."""

    def __init__(self, history: Sequence[Operation]) -> None:
        self.history = sorted(history, key=lambda each: each.invoked_s)
        self.committed = [n for n, each in enumerate(self.history) if each.outcome == "ok"]
        self.writers: dict[str, dict[int, int]] = defaultdict(dict)
        """The transaction that appended each element, by key."""
        self.reads: list[Read] = []
        for number, transaction in enumerate(self.history):
            for function, key, value in steps(transaction):
                if function == "append":
                    self.writers[key][value] = number
                else:
                    self.reads.append(Read(number, key, value))
        self.longest = {r.key: r for r in sorted(self.reads, key=lambda r: len(r.elements))}

    def is_prefix(self, read: Read) -> bool:
        """Return whether a read agrees with the longest read of its key."""
        return read.elements == self.longest[read.key].elements[: len(read.elements)]

    def witness(self, number: int, is_wrong: bool = False) -> Witness:
        labels = (
            f"append {value} to {key}" if function == "append" else f"read {key}: {_tail(value)}"
            for function, key, value in steps(self.history[number])
        )
        return Witness(self.history[number], "; ".join(labels), is_wrong)

    def data_edges(self) -> Iterator[Edge]:
        """Yield the write-write, write-read and read-write dependencies."""
        possible = {n for n, each in enumerate(self.history) if each.outcome != "failed"}
        for edge in self._candidate_edges():
            if edge.source != edge.target and edge.source in possible and edge.target in possible:
                yield edge

    def _candidate_edges(self) -> Iterator[Edge]:
        unseen: dict[str, list[int]] = {}
        # A transaction with an unknown outcome has committed if any of its elements was read.
        observed = (self.writers[r.key].get(e) for r in self.longest.values() for e in r.elements)
        committed = {*self.committed, *observed}
        for _, key, order in self.longest.values():
            writers, seen = self.writers[key], dict.fromkeys(order)
            # A committed element that the longest read lacks was appended after that read.
            unseen[key] = [e for e, n in writers.items() if e not in seen and n in committed]
            pairs = [*pairwise(seen), *((last, e) for last in order[-1:] for e in unseen[key])]
            for earlier, later in pairs:
                yield Edge(writers.get(earlier, -1), writers.get(later, -1), "ww", key, later)
        for read in self.reads:
            reader, key, elements = read
            writers, length = self.writers[key], len(elements)
            if elements:
                yield Edge(writers.get(elements[-1], -1), reader, "wr", key, elements[-1])
            if self.is_prefix(read):
                for missed in self.longest[key].elements[length : length + 1] or unseen[key]:
                    yield Edge(reader, writers.get(missed, -1), "rw", key, missed)

    def process_edges(self) -> Iterator[Edge]:
        """Yield an edge to each transaction from its client's previous committed transaction."""
        previous: dict[int, int] = {}
        for number, transaction in enumerate(self.history):
            if transaction.is_probe:
                continue
            if transaction.client in previous:
                yield Edge(previous[transaction.client], number, "process")
            if transaction.outcome == "ok":
                previous[transaction.client] = number

    def realtime_edges(self) -> Iterator[Edge]:
        """Yield the transitive reduction of "committed before the other was invoked"."""
        history = self.history
        commits = sorted(self.committed, key=lambda number: -history[number].returned_s)
        frontier: list[int] = []
        for number, transaction in enumerate(history):
            while commits and history[commits[-1]].returned_s < transaction.invoked_s:
                begun_s = history[commits[-1]].invoked_s
                frontier = [each for each in frontier if history[each].returned_s >= begun_s]
                frontier.append(commits.pop())
            if transaction.outcome != "failed":
                yield from (Edge(source, number, "realtime") for source in frontier)


def _tail(elements: list[int]) -> str:
    omitted = ["…"] * (len(elements) > _SHOWN_ELEMENTS)
    return f"[{' '.join([*omitted, *map(str, elements[-_SHOWN_ELEMENTS:])])}]"
