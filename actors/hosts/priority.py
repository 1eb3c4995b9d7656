"""Raises the CPU priority of the control plane when it runs as root.

The control plane uses little CPU but is sensitive to delays, because a leader that responds late
loses its leadership. Linux divides CPU time first between sessions (autogroups), and then between
the processes of a session. Pods have their own sessions, so their priority is not raised.
"""

from __future__ import annotations

import os

NICE = -10
KINDS = ("store", "aux-store", "api-server", "controller-manager", "scheduler", "fleet")
"""The kinds of actors that get priority. Nodes are excluded, because pods would inherit it. A fleet
starts no processes, and a saturated control plane would otherwise starve its simulated nodes."""


def raise_own(kind: str) -> None:
    """Raise this process's CPU priority if `kind` is in KINDS. Permission errors are ignored."""
    try:
        if kind in KINDS:
            os.setpriority(os.PRIO_PROCESS, 0, NICE)
        with open("/proc/self/autogroup", "w", encoding="utf-8") as file:
            file.write(str(NICE))
    except OSError:
        return
