"""Finds the cgroup v2 directory that systemd or a container runtime has delegated to us.

Only the owner of a delegated cgroup may subdivide it; all others belong to systemd
(https://systemd.io/CGROUP_DELEGATION). A cgroup with processes cannot enable controllers for its
children, so those processes are first moved to a child.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable

_MARK = "user.delegate"
"""The extended attribute that systemd sets to "1" on units with Delegate=yes."""
PROCESSES = "raykube-processes"
_ROUNDS = 100


def in_order(folders: Iterable[str]) -> list[str]:
    """Order our cgroup and its ancestors (given nearest first) by preference.

    Delegated cgroups come first. The rest follow from the root down, because the root is not
    removed when a login session or service stops.
    """
    found = list(folders)
    ours = [folder for folder in found if is_delegated(folder)]
    return [*ours, *(folder for folder in reversed(found) if folder not in ours)]


def is_delegated(folder: str) -> bool:
    """Whether a cgroup is delegated. A container's root is; the host's has no cgroup.type."""
    if os.path.ismount(folder):
        return os.path.exists(os.path.join(folder, "cgroup.type"))
    try:
        return os.getxattr(folder, _MARK) == b"1"
    except OSError:
        return False


def make_room(folder: str) -> None:
    """Move a delegated cgroup's processes to a child. Raises OSError if not permitted."""
    members = os.path.join(folder, "cgroup.procs")
    for _ in range(_ROUNDS):
        with open(members, encoding="utf-8") as file:
            pids = file.read().split()
        if not pids:
            return
        below = os.path.join(folder, PROCESSES)
        os.makedirs(below, exist_ok=True)
        for pid in pids:
            _move(pid, os.path.join(below, "cgroup.procs"))


def _move(pid: str, members: str) -> None:
    with contextlib.suppress(ProcessLookupError), open(members, "w", encoding="utf-8") as file:
        file.write(pid)
