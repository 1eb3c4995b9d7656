"""Raises the CPU priority of the control plane when it runs as root.

The control plane uses little CPU but is sensitive to delays, because a leader that responds late
loses its leadership. Linux divides CPU time first between sessions (autogroups), and then between
the processes of a session. Pods have their own sessions, so their priority is not raised.
"""

from __future__ import annotations

import os

from actors.hosts import ray_head

NICE = -10
VARIABLE, NORMAL = "RAYKUBE_PRIORITY", "normal"
KINDS = ("store", "aux-store", "api-server", "controller-manager", "scheduler", "fleet")
"""The kinds of actors that get priority. Nodes are excluded, because pods would inherit it. A fleet
starts no processes, and a saturated control plane would otherwise starve its simulated nodes."""


def raise_own(kind: str) -> None:
    """Raise this process's CPU priority if `kind` is in KINDS. Permission errors are ignored."""
    if os.environ.get(VARIABLE) == NORMAL:
        return
    try:
        if kind in KINDS:
            os.setpriority(os.PRIO_PROCESS, 0, NICE)
        if _owns_session():
            with open("/proc/self/autogroup", "w", encoding="utf-8") as file:
                file.write(str(NICE))
    except OSError:
        return


def _owns_session() -> bool:
    """Return whether this process is in the session of a private Ray head.

    The session of any other raylet also contains other jobs, and often a user's login.
    """
    directory = os.environ.get(ray_head.MARKER)
    head = ray_head.load(directory) if directory else None
    return head is not None and head.session_id == os.getsid(0)
