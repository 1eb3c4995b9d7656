"""`raykube up --pod-network`: checks whether the hosts support a network namespace per pod."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from actors.placement import Machine
from cluster.cli.directory import clusters
from cluster.cli.errors import USAGE, CommandError
from cluster.cli.progress import Progress
from cluster.compose import ClusterSpec
from cluster.kubelet.network import availability
from cluster.machinery import ip_families

_HINT = "omit --pod-network to give pods loopback addresses of the host"
_CHECK = "cluster.kubelet.network.availability:why_not"
_CHECK_IPV6 = f"{_CHECK}_ipv6"


def wanted(option: str, runtime: str) -> bool:
    """Decide whether pods get their own network namespaces, considering only the local host.

    With an external container runtime this is not the default, because the user must install CNI
    plugins. Raises CommandError if "own" was requested and is not possible.
    """
    if option == "host" or (option == "auto" and runtime != "process"):
        return False
    if option == "own" and runtime == "docker":
        raise CommandError("pods in Docker share the host's network", code=USAGE)
    reason = availability.why_not()
    if reason and option == "own":
        raise CommandError(reason, hint=_HINT, code=USAGE)
    return not reason


def settled(
    cluster: ClusterSpec, machines: Sequence[Machine], progress: Progress, *, must: bool
) -> ClusterSpec:
    """Check that the other hosts also support pod networks, and return the final cluster spec.

    Raises CommandError if a host does not and either `must` is set or the cluster has address
    ranges that require pod networks.
    """
    from actors.hosts import ray as ray_host

    must = must or bool(cluster.cluster_cidr)
    if len(ip_families.each(cluster.cluster_cidr)) > 1:
        _check_ipv6(machines)
    for machine in machines:
        if reason := ray_host.ask(machine, _CHECK):
            if must:
                raise CommandError(f"{machine.address}: {reason}", hint=_HINT, code=USAGE)
            progress.say(f"Pods have no networks of their own ({machine.address}: {reason})")
            return clusters.save(replace(cluster, pod_networks=False))
    return cluster


def _check_ipv6(machines: Sequence[Machine]) -> None:
    from actors.hosts import ray as ray_host

    for machine in machines:
        if reason := ray_host.ask(machine, _CHECK_IPV6):
            hint = "only clusters with IPv6 ranges need this"
            raise CommandError(f"{machine.address}: {reason}", hint=hint, code=USAGE)
