"""Reports which user and group IDs this process can give to files and processes."""

from __future__ import annotations

import os
from typing import NamedTuple

Ranges = tuple[tuple[int, ...], ...]
"""The lines of a `uid_map`: the first ID inside, the first ID outside, and the length."""
_ALL: Ranges = ((0, 0, 2**32 - 1),)


class IdMaps(NamedTuple):
    uids: Ranges
    gids: Ranges

    @property
    def is_complete(self) -> bool:
        """Whether all IDs of the host are available, which is only the case for the host's root."""
        return self.uids == _ALL

    @property
    def is_single(self) -> bool:
        return sum(length for _, _, length in self.uids) == 1

    @property
    def last_uid(self) -> int:
        return _last(self.uids)

    @property
    def last_gid(self) -> int:
        return _last(self.gids)

    def has_uid(self, uid: int) -> bool:
        return _contains(self.uids, uid)

    def has_gid(self, gid: int) -> bool:
        return _contains(self.gids, gid)


def available() -> IdMaps:
    """Return the IDs of the user namespace for root, and the process's own IDs for other users."""
    uid, gid = os.geteuid(), os.getegid()
    if uid != 0:
        return IdMaps(((uid, uid, 1),), ((gid, gid, 1),))
    return IdMaps(_read("uid_map"), _read("gid_map"))


def _last(ranges: Ranges) -> int:
    return max(first + length - 1 for first, _, length in ranges)


def _contains(ranges: Ranges, number: int) -> bool:
    return any(first <= number < first + length for first, _, length in ranges)


def _read(name: str) -> Ranges:
    try:
        with open(f"/proc/self/{name}", "rb") as file:
            return tuple(tuple(map(int, line.split())) for line in file)
    except FileNotFoundError:  # The kernel has no user namespaces.
        return _ALL
