"""Raises the CPU priority of the control plane, if root runs it.

The control plane uses little CPU, but delays are expensive: a late leader loses its leadership.
Linux divides CPU time between sessions (autogroups) first, and then between a session's processes.
Pods have their own sessions, so they do not benefit.
"""

from __future__ import annotations

import os

NICE = -10
KINDS = ("store", "aux-store", "api-server", "controller-manager", "scheduler")
"""The kinds of actors that get priority. Nodes are excluded, because pods would inherit it."""


def raise_own(kind: str) -> None:
    """Raise this process's priority if its kind qualifies. Do nothing without the permission."""
    try:
        if kind in KINDS:
            os.setpriority(os.PRIO_PROCESS, 0, NICE)
        with open("/proc/self/autogroup", "w", encoding="utf-8") as file:
            file.write(str(NICE))
    except OSError:
        return
