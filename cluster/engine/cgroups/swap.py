"""Finds the cgroup file through which a container runtime can limit swap."""

from __future__ import annotations

import glob
import os

MOUNT = "/sys/fs/cgroup"
V2, V1 = "memory.swap.max", "memory.memsw.limit_in_bytes"


def file_of_machine(mount: str = MOUNT) -> str:
    """Return the name of the cgroup file that limits swap on this host.

    Return "" if the kernel has no swap accounting, in which case no swap limit may be set.
    """
    if os.path.exists(os.path.join(mount, "memory", V1)):
        return V1
    is_v2 = os.path.exists(os.path.join(mount, "cgroup.controllers"))
    found = is_v2 and next(glob.iglob(os.path.join(mount, "**", V2), recursive=True), None)
    return V2 if found else ""
