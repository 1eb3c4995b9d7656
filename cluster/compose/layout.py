"""Assigns a host, an address and ports to each actor of a cluster."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from ipaddress import ip_network
from typing import Any

from actors.placement import Machine, find, spread
from cluster.compose.cluster_spec import ClusterSpec
from cluster.compose.node_options import LOCALHOST
from cluster.compose.store_access import AUX, KINDS, MAIN, StoreGroup
from cluster.engine.sandboxes.pod_networks import gateway

CLIENT_PORT, PEER_PORT, ETCD_PORT = MAIN.client_port, MAIN.peer_port, MAIN.etcd_port
API_PORT, KUBELET_PORT, DNS_PORT, METRICS_PORT, FLEET_PORT = 6443, 10250, 53, 4443, 20250
ENDPOINT_AT, API_SERVERS_AT = 29, 30
"""Last octets of the control plane endpoint and the first API server in a single-host cluster."""
LOCALHOST_API = f"api@{LOCALHOST}:{API_PORT}"
"""The key in `ClusterSpec.ports` of the port that a single-host cluster's kubeconfig names."""
FLEETS_AT = 90
"""Last octet of the first fleet's address in a single-host cluster."""
MANAGER_PORT, CLOUD_MANAGER_PORT, SCHEDULER_PORT = 10257, 10258, 10259
"""Metrics ports, the same as upstream."""
RAY_WORKER_PORTS = range(10002, 20000)
"""The range from which Ray workers pick random ports, unless `ray start` sets another."""
PAST_RAY = 11000
"""Offset added to a port in that range on the hosts of an external Ray cluster."""
_PORTS = {
    "members": (CLIENT_PORT, PEER_PORT, ETCD_PORT),
    "aux_members": (AUX.client_port, AUX.peer_port, AUX.etcd_port),
    "api_servers": (),
    "schedulers": (SCHEDULER_PORT,),
    "controller_managers": (MANAGER_PORT, CLOUD_MANAGER_PORT, METRICS_PORT),
    "nodes": (KUBELET_PORT,),
    "fleets": (FLEET_PORT,),
}
"""Keyed by the field names of `Layout`."""


@dataclass(frozen=True)
class Instance:
    """One actor of a cluster: its name, the host that it is pinned to, and its address."""

    name: str
    machine: Machine
    address: str
    ports: Mapping[str, int] = field(default_factory=dict)
    """The actual ports, keyed by default port."""


@dataclass(frozen=True)
class Layout:
    """The host and address of each actor in a cluster, grouped by kind.

    The addresses are stable across restarts.
    """

    members: tuple[Instance, ...]
    api_servers: tuple[Instance, ...]
    schedulers: tuple[Instance, ...]
    controller_managers: tuple[Instance, ...]
    nodes: tuple[Instance, ...]
    fleets: tuple[Instance, ...]
    api_port: int = API_PORT
    api_range: str = ""
    """The range at which pods reach API servers that have loopback addresses."""
    endpoint: str = ""
    """The `host:port` that several API servers on one host share as the control plane endpoint."""
    aux_members: tuple[Instance, ...] = ()
    localhost_port: int = 0
    """The port of 127.0.0.1 on which the API servers also listen, or 0."""

    @property
    def control_plane(self) -> tuple[Instance, ...]:
        """All instances other than nodes."""
        others = *self.api_servers, *self.controller_managers, *self.schedulers, *self.fleets
        return *self.members, *self.aux_members, *others

    def members_of(self, group: StoreGroup) -> tuple[Instance, ...]:
        return self.aux_members if group is AUX else self.members

    def addresses_of(self, group: StoreGroup, port: int) -> dict[str, str]:
        """Return the `host:port` of each member of a store, by member name.

        `port` is the default port number, which is replaced by the port that the member actually
        uses.
        """
        members = self.members_of(group)
        return {one.name: store_address(members, one, port) for one in members}

    def api_address(self, server: Instance) -> str:
        return f"{server.address}:{_port(self.api_servers, server, self.api_port)}"

    def api_address_for_pods(self, server: Instance) -> str:
        """Return the IP address at which pods reach this API server."""
        if not self.api_range:
            return server.address
        return str(ip_network(self.api_range)[API_SERVERS_AT + self.api_servers.index(server)])

    @property
    def api_urls(self) -> list[str]:
        return [f"https://{self.api_address(server)}" for server in self.api_servers]

    @property
    def api_url(self) -> str:
        """The API server URL for clients that accept only one address."""
        return f"https://{self.endpoint}" if self.endpoint else self.api_urls[0]

    @property
    def store_endpoints(self) -> list[str]:
        """Client addresses of the store's members."""
        return [*self.addresses_of(MAIN, CLIENT_PORT).values()]

    @property
    def etcd_urls(self) -> list[str]:
        """The URLs of the members' etcd gateways, if these are enabled."""
        return [f"https://{each}" for each in self.addresses_of(MAIN, ETCD_PORT).values()]


def is_single_host(cluster: ClusterSpec, machines: Sequence[Machine]) -> bool:
    return len(machines) == 1 and not cluster.grows


def layout(cluster: ClusterSpec, machines: Sequence[Machine]) -> Layout:
    """Assign a host and an address to each instance.

    In a single-host cluster, each instance gets its own address. Otherwise it uses its host's
    address.
    """
    alone = is_single_host(cluster, machines)

    def place(kind: str, count: int, third: int, fourth: int) -> tuple[Instance, ...]:
        return tuple(
            Instance(
                f"{kind}-{index}",
                machine,
                f"127.{cluster.network}.{third}.{fourth + index}" if alone else machine.address,
            )
            for index, machine in enumerate(_machines(cluster, kind, count, machines))
        )

    hosts = _node_hosts(cluster, machines)
    nodes = tuple(
        Instance(
            f"node-{index}",
            hosts[index],
            gateway(cluster.pod_range(index)) if alone else hosts[index].address,
        )
        for index in cluster.node_indices
    )
    has_api_range = cluster.node_namespaces or (alone and cluster.pod_networks)
    placed = Layout(
        place("store", cluster.members, 0, 10),
        place("api-server", cluster.api_servers, 0, API_SERVERS_AT),
        place("scheduler", cluster.schedulers, 0, 50),
        place("controller-manager", cluster.controller_managers * cluster.groups, 0, 70),
        nodes,
        place("fleet", cluster.fleets, 0, FLEETS_AT),
        cluster.api_port,
        cluster.range_without_pods if has_api_range else "",
        f"{endpoint_address(cluster.network)}:{cluster.api_port}"
        if alone and cluster.api_servers > 1
        else "",
        place(AUX.kind, cluster.members if cluster.aux_store else 0, 0, 20),
        cluster.ports.get(LOCALHOST_API, 0) if alone else 0,
    )
    return _with_ports(placed, cluster.ports)


def endpoint_address(network: int) -> str:
    """Return the address that the API servers of a single-host cluster share."""
    return f"127.{network}.0.{ENDPOINT_AT}"


def _machines(
    cluster: ClusterSpec, kind: str, count: int, machines: Sequence[Machine]
) -> list[Machine]:
    """Return the host of each of `count` actors of one kind.

    An actor without a recorded host avoids the hosts that are down, unless it is a store member.
    """
    candidates = _hosts_for(cluster, kind, machines)
    hosts = spread(count, candidates)
    if kind not in KINDS:
        present = [machine for machine in candidates if not machine.away] or candidates
        hosts = [m if m in present else present[i % len(present)] for i, m in enumerate(hosts)]
    return _with_recorded(cluster, kind, hosts, machines)


def _node_hosts(cluster: ClusterSpec, machines: Sequence[Machine]) -> list[Machine]:
    defaults = spread(cluster.nodes + len(cluster.removed_nodes), machines)
    return _with_recorded(cluster, "node", defaults, machines)


def _with_recorded(
    cluster: ClusterSpec, kind: str, defaults: Sequence[Machine], machines: Sequence[Machine]
) -> list[Machine]:
    pins = [cluster.moved.get(f"{kind}-{index}", "") for index in range(len(defaults))]
    pairs = zip(pins, defaults, strict=True)
    return [_moved(pin, machines) if pin else default for pin, default in pairs]


def _hosts_for(cluster: ClusterSpec, kind: str, machines: Sequence[Machine]) -> Sequence[Machine]:
    """Return the hosts that can run actors of a kind."""
    if cluster.node_namespaces and kind in ("api-server", "controller-manager"):
        # These components reach kubelets and pods through a node on their own host.
        hosts = _node_hosts(cluster, machines)
        with_nodes = [hosts[index] for index in cluster.node_indices]
        if not all(machine.away for machine in with_nodes):
            return [machine for machine in machines if machine in with_nodes]
    return machines


def _moved(pin: str, machines: Sequence[Machine]) -> Machine:
    """Return the host to which an actor was moved.

    `pin` selects the host, which need not be in `machines`.
    """
    return find(to := Machine.pinned(pin), machines) or to


def _with_ports(placed: Layout, ports: Mapping[str, int]) -> Layout:
    """Return the layout with the ports reserved in `ClusterSpec.ports` assigned to its actors."""
    given: dict[str, Any] = {kind: with_ports(getattr(placed, kind), ports) for kind in _PORTS}
    return replace(placed, **given)


def with_ports(instances: Iterable[Instance], ports: Mapping[str, int]) -> tuple[Instance, ...]:
    chosen: dict[str, dict[str, int]] = {}
    for place, port in ports.items():
        instance, _, usual = place.rpartition(":")
        chosen.setdefault(instance, {})[usual] = port
    return tuple(replace(one, ports=chosen.get(_at(one), {})) for one in instances)


def _at(one: Instance) -> str:
    return f"{one.name}@{one.address}"


def usual_ports(placed: Layout) -> dict[str, dict[str, int]]:
    """Return the default ports of the actors that listen on their host's IP address.

    The result is keyed by that address and then by `NAME@ADDRESS:PORT`.
    """
    found: dict[str, dict[str, int]] = {}
    for kind, ports in _PORTS.items():
        for one in (instances := getattr(placed, kind)):
            if one.address == one.machine.address:
                own = {f"{_at(one)}:{port}": own_port(instances, one, port) for port in ports}
                found.setdefault(one.address, {}).update(own)
    for server in placed.api_servers:
        if server.address == server.machine.address:
            port = _port(placed.api_servers, server, placed.api_port)
            found[server.address][f"{_at(server)}:{placed.api_port}"] = port
            if not placed.fleets:  # A fleet may be added later.
                found[server.address].setdefault(
                    f"fleet-0@{server.address}:{FLEET_PORT}", FLEET_PORT
                )
    return found


def node_ip(cluster: ClusterSpec, node: Instance) -> str:
    """Return a node's InternalIP. A node with its own namespaces does not have its host's."""
    if not cluster.node_namespaces:
        return node.address
    return gateway(cluster.pod_range(int(node.name.rpartition("-")[2])))


def address_for_pods(cluster: ClusterSpec, one: Instance) -> str:
    """Return the IP address at which pods reach a scheduler or a controller manager."""
    if one.address == one.machine.address or not cluster.pod_networks:
        return one.address
    return str(ip_network(cluster.range_without_pods)[int(one.address.rpartition(".")[2])])


def scrape_targets(cluster: ClusterSpec, placed: Layout) -> dict[str, list[tuple[str, str, int]]]:
    """Return, by component, each replica's address for pods, real address and metrics port."""
    return {
        component: [
            (address_for_pods(cluster, one), one.address, own_port(replicas, one, port))
            for one in replicas
        ]
        for component, replicas, port in (
            ("scheduler", placed.schedulers, SCHEDULER_PORT),
            ("controller-manager", placed.controller_managers, MANAGER_PORT),
        )
    }


def published_addresses(cluster: ClusterSpec, placed: Layout) -> dict[str, list[str]]:
    """Return the `host:port` at which pods scrape each scheduler and controller manager."""
    return {
        component: [f"{for_pods}:{port}" for for_pods, _, port in targets]
        for component, targets in scrape_targets(cluster, placed).items()
    }


def api_address(network: int) -> str:
    """Return the address of the first API server in a single-host cluster."""
    return f"127.{network}.0.{API_SERVERS_AT}"


def fleet_address(cluster: ClusterSpec, index: int) -> str:
    """Return the loopback address of an actor that runs simulated nodes in a single-host
    cluster.
    """
    return f"127.{cluster.network}.0.{FLEETS_AT + index}"


def own_port(placed: Sequence[Instance], one: Instance, port: int) -> int:
    """Return the port that an actor listens on in place of the default port `port`.

    On an external Ray cluster, ports in the range that Ray's workers use are avoided.
    """
    may_be_taken = port in RAY_WORKER_PORTS and not _is_own_ray(one.machine)
    return one.ports.get(str(port)) or _apart(placed, one, port + PAST_RAY * may_be_taken)


def _port(placed: Sequence[Instance], one: Instance, port: int) -> int:
    """Return the port that an actor listens on in place of `port`, even if Ray's workers may use
    it.

    Unlike `own_port`, this does not avoid Ray's port range, because the user may have chosen the
    port.
    """
    return one.ports.get(str(port)) or _apart(placed, one, port)


def _is_own_ray(machine: Machine) -> bool:
    """Return whether the host is a private Ray head, which has a per-cluster loopback address."""
    return machine.address.startswith("127.") and machine.address != "127.0.0.1"


def _apart(placed: Sequence[Instance], one: Instance, port: int) -> int:
    """Add 10 to the port for each earlier actor with the same IP address, to avoid conflicts."""
    sharing = [other.name for other in placed if other.address == one.address]
    return port + 10 * sharing.index(one.name)


def store_address(members: Sequence[Instance], member: Instance, port: int) -> str:
    return f"{member.address}:{own_port(members, member, port)}"
