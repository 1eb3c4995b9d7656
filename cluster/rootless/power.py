"""Simulates a node's power loss by killing its kubelet and everything that it started."""

from __future__ import annotations

import os

from actors import control
from cluster.kubelet.runtimes import reap
from cluster.rootless.node import call_inside


def cut(folder: str, node: str, hold_s: float = 0.0, unsynced: str = "Discard") -> int:
    """Cut the power of a node on this host, and return its kubelet's PID. Raises ActorError.

    `folder` is the cluster's directory. See `reap.cut_power` for `unsynced`.
    """
    pid: int = control.call(folder, {"verb": "kill", "name": node, "hold_s": hold_s})
    data_dir = os.path.join(folder, "nodes", node)
    function = f"{call_inside.__module__}:{call_inside.__name__}"
    arguments = [data_dir, f"{reap.__name__}:{reap.cut_power.__name__}", data_dir, unsynced]
    request = {"verb": "call", "name": node, "function": function, "arguments": arguments}
    control.call(folder, request)
    return pid
