"""Sends SIGKILL to a component, to test recovery."""

from __future__ import annotations

from actors import control
from actors.control import messages
from cluster.lifecycle import status, supervisors
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.errors import LifecycleError
from cluster.rootless import power


def kill(name: str, component: str, hold_s: float, *, power_off: bool = False) -> int:
    """Kill a component, keep it down for `hold_s`, and return its PID on the host."""
    cluster = clusters.load(name)
    directory = cluster.folder
    if power_off and not component.startswith("node-"):
        raise LifecycleError("--power-off is for nodes", hint="raykube kill node-0 --power-off")
    before = status.observe(directory, cluster)[0] if cluster.in_namespaces else {}
    with supervisors.reporting_errors(name):
        if power_off:
            pid = power.cut(directory, component, hold_s).pid
        else:
            pid = control.call(directory, messages.Kill(component, hold_s))
    return int(before.get(component, {}).get("pid") or pid)


def release(name: str, component: str) -> None:
    """Start a component that is kept down."""
    with supervisors.reporting_errors(name):
        control.call(clusters.load(name).folder, messages.Release(component))
