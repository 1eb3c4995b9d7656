"""Simulates a node's power loss by killing its kubelet and everything that it started."""

from __future__ import annotations

import os

from actors import control
from cluster.kubelet.runtimes import reap


def cut(folder: str, node: str, hold_s: float = 0.0) -> int:
    """Cut the power of a node on this host, and return its kubelet's PID. Raises ActorError.

    `folder` is the cluster's directory.
    """
    pid: int = control.call(folder, {"verb": "kill", "name": node, "hold_s": hold_s})
    function = f"{reap.__name__}:{reap.power_off.__name__}"
    arguments = [os.path.join(folder, "nodes", node)]
    request = {"verb": "call", "name": node, "function": function, "arguments": arguments}
    control.call(folder, request)
    return pid
