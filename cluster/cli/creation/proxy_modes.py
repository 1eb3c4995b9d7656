"""`raykube up --proxy-mode`: selects how nodes route Service traffic."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from actors.placement import Machine
from cluster.cli.directory import clusters
from cluster.cli.errors import USAGE, CommandError
from cluster.cli.progress import Progress
from cluster.compose import ClusterSpec
from cluster.proxy import modes

USERSPACE, NFTABLES = "userspace", "nftables"
_HINT = "omit --proxy-mode to select a mode that the nodes support"


def wanted(option: str, runtime: str, *, pod_networks: bool) -> str:
    """Resolve `--proxy-mode` for the local host. Raises CommandError if it is unsupported.

    With an external container runtime, `auto` selects the userspace proxy, because the runtime's
    bridge may let packets bypass the kernel rules.
    """
    if option == USERSPACE or (option == "auto" and (runtime != "process" or not pod_networks)):
        return USERSPACE
    mode = NFTABLES if option == "auto" else option
    possible = pod_networks or not modes.in_kernel(mode)
    reason = modes.why_not(mode) if possible else "pods have no networks of their own"
    if reason and option != "auto":
        raise CommandError(f"no proxy mode {mode}: {reason}", hint=_HINT, code=USAGE)
    return USERSPACE if reason else mode


def checked(cluster: ClusterSpec) -> ClusterSpec:
    """Raise CommandError if the proxy mode is incompatible with the cluster's networking."""
    if modes.in_kernel(cluster.proxy_mode) and not cluster.pod_networks:
        reason = f"pods of {cluster.name} have no networks of their own"
        text = f"no proxy mode {cluster.proxy_mode}: {reason}"
        raise CommandError(text, hint=_HINT, code=USAGE)
    return cluster


def settled(cluster: ClusterSpec, machines: Sequence[Machine], progress: Progress) -> ClusterSpec:
    """Check that every host supports the proxy mode, and return the final cluster spec."""
    from actors.hosts import ray as ray_host

    if not modes.in_kernel(cluster.proxy_mode):
        return cluster
    check = f"{modes.__name__}.{cluster.proxy_mode}:why_not"
    reasons = {machine.address: ray_host.ask(machine, check) for machine in machines}
    for address, reason in reasons.items():
        if reason or not cluster.pod_networks:
            progress.say(f"Services are served in userspace ({address}: {reason or 'no networks'})")
            return clusters.save(replace(cluster, proxy_mode=USERSPACE))
    return cluster
