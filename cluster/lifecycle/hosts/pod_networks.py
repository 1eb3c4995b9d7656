"""Selects a cluster's pod network, node network and proxy mode from what its hosts support."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from actors.placement import Machine
from cluster.compose import ClusterSpec
from cluster.lifecycle.errors import InvalidRequest, LifecycleError
from cluster.machinery import ip_families
from cluster.proxy import modes
from cluster.rootless import capabilities
from cluster.rootless.capabilities import HOST, OWN, TRANSLATED, Capabilities

AUTO, USERSPACE, NFTABLES = "auto", "userspace", "nftables"
_NETWORK_HINT = "omit --pod-network to select the best network that the hosts support"
_PROXY_HINT = "omit --proxy-mode to select a mode that the nodes support"
Hosts = Mapping[str, Capabilities]
"""The result of each host's probe, by address."""


@dataclass(frozen=True)
class Fallbacks:
    """The settings that may be weakened if a host does not support them."""

    pod_network: bool = False
    proxy_mode: bool = True


def preferred_network(option: str, runtime: str) -> str:
    """Resolve `--pod-network` for hosts that support everything. Raises LifecycleError.

    An external container runtime needs CNI plugins, so its default is the host's network.
    """
    if option == OWN and runtime == "docker":
        raise InvalidRequest("pods in Docker share the host's network")
    if option == TRANSLATED and runtime != "process":
        raise InvalidRequest("--pod-network translated needs --runtime process")
    if option == AUTO:
        return OWN if runtime == "process" else HOST
    return option


def preferred_proxy_mode(option: str, runtime: str, pod_network: str) -> str:
    """Resolve `--proxy-mode` for hosts that support everything. Raises LifecycleError.

    With an external container runtime, `auto` selects the userspace proxy, because the runtime's
    bridge may let packets bypass the kernel rules.
    """
    if option == AUTO:
        return NFTABLES if runtime == "process" and pod_network == OWN else USERSPACE
    if modes.in_kernel(option) and pod_network != OWN:
        text = f"no proxy mode {option}: pods have no networks of their own"
        raise InvalidRequest(text, hint=_PROXY_HINT)
    return option


def probe(cluster: ClusterSpec, machines: Sequence[Machine], *, is_private: bool) -> Hosts:
    """Probe each host as the user who runs Ray there. Raises HostUnavailable or LifecycleError."""
    from actors.hosts import ray as ray_host

    arguments = (cluster.folder, cluster.proxy_mode, cluster.pod_network)
    try:
        if is_private:
            results = [capabilities.probe(*arguments)]
        else:
            results = ray_host.ask_each(machines, f"{capabilities.__name__}:probe", *arguments)
    except OSError as error:
        raise LifecycleError(f"failed to probe the hosts: {error}") from error
    return {machine.address: result for machine, result in zip(machines, results, strict=True)}


def settled(cluster: ClusterSpec, hosts: Hosts, may: Fallbacks, *, is_new: bool) -> ClusterSpec:
    """Return the spec with the settings that all hosts support. Raises LifecycleError."""
    network = _network(cluster, hosts, may, is_new=is_new)
    cluster = replace(
        cluster, pod_networks=network == OWN, translated_network=network == TRANSLATED
    )
    without_root = [address for address, host in hosts.items() if not host.is_root]
    if network == OWN and without_root and not cluster.node_namespaces:
        if not is_new or cluster.runtime != "process":
            text = f"{without_root[0]}: the pod networks of cluster {cluster.name} require root"
            raise InvalidRequest(text, hint="start Ray and raykube as root")
        cluster = replace(cluster, node_namespaces=True)
    for address, host in hosts.items():
        if host.ipv6 and len(ip_families.each(cluster.cluster_cidr)) > 1:
            hint = "only clusters with IPv6 ranges need this"
            raise InvalidRequest(f"{address}: {host.ipv6}", hint=hint)
    cluster = replace(cluster, proxy_mode=_proxy_mode(cluster, hosts, may))
    reports = {address: capabilities.report(host, cluster) for address, host in hosts.items()}
    return replace(cluster, host_limitations=reports)


def _network(cluster: ClusterSpec, hosts: Hosts, may: Fallbacks, *, is_new: bool) -> str:
    is_free = may.pod_network and not (cluster.cluster_cidr or cluster.node_namespaces)
    causes = []
    for network in (cluster.pod_network, *((TRANSLATED, HOST) if is_free else ())):
        results = {address: capabilities.why_not(host, network) for address, host in hosts.items()}
        if not (causes := [f"{address}: {cause}" for address, cause in results.items() if cause]):
            return network
    hint = _NETWORK_HINT if is_new else "the cluster was created with it: see `raykube doctor`"
    text = f"--pod-network {cluster.pod_network} is not available on {causes[0]}"
    raise InvalidRequest(text, hint=hint)


def _proxy_mode(cluster: ClusterSpec, hosts: Hosts, may: Fallbacks) -> str:
    for address, host in hosts.items():
        cause = host.proxy_mode
        if modes.in_kernel(cluster.proxy_mode) and not cluster.pod_networks:
            cause = "pods have no networks of their own"
        if cause and may.proxy_mode:
            return USERSPACE
        if cause:
            text = f"no proxy mode {cluster.proxy_mode}: {cause} ({address})"
            raise InvalidRequest(text, hint=_PROXY_HINT)
    return cluster.proxy_mode


def limitations(cluster: ClusterSpec) -> dict[tuple[str, str], str]:
    """Map the message and remedy of each limitation to a phrase that names its hosts."""
    hosts: dict[tuple[str, str], list[str]] = {}
    for address, report in cluster.host_limitations.items():
        for each in report:
            hosts.setdefault((each["message"], each["remedy"]), []).append(address)
    count = len(cluster.host_limitations)
    return {key: f"on {', '.join(own)}, " if len(own) < count else "" for key, own in hosts.items()}
