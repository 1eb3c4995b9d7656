"""Checks the host's NUMA topology. Topology alignment is supported only with one NUMA node."""

from __future__ import annotations

import os
import re

POLICIES = ("none", "best-effort", "restricted", "single-numa-node")
_NODES = "/sys/devices/system/node"


def check(policy: str, folder: str = _NODES) -> None:
    """Raise ValueError for a topologyManagerPolicy that this host cannot satisfy."""
    names = os.listdir(folder) if os.path.isdir(folder) else []
    count = sum(re.fullmatch(r"node\d+", name) is not None for name in names)
    if policy != "none" and count > 1:
        text = f"CPUs and devices are not aligned, and this host has {count} NUMA nodes"
        raise ValueError(f'topologyManagerPolicy: only "none" is supported: {text}')
