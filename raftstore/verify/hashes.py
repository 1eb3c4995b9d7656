"""Checks that members have the same hash for the same revision (etcd's HashKV)."""

from __future__ import annotations

from collections.abc import Iterable

from raftstore.types import HashKv


def check(hashes: Iterable[tuple[str, HashKv]]) -> list[str]:
    """Return a violation for each member whose hash differs from another's at the same revision.

    `hashes` contains (member name, hash) pairs.
    """
    known: dict[tuple[int, int], tuple[str, int]] = {}
    problems = []
    for member, told in hashes:
        first = known.setdefault((told.revision, told.compact_revision), (member, told.hash))
        if first[1] != told.hash:
            problems.append(f"{member} and {first[0]} differ at revision {told.revision}: {told}")
    return problems
