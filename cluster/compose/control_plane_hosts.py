"""Decides which host runs each replica of the control plane. This module does no I/O.

One planner places a new cluster, moves replicas off lost and draining hosts, and spreads them when
better hosts join.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import NamedTuple

from actors.placement import Machine, find, pinned_host
from cluster.compose.cluster_spec import ClusterSpec
from cluster.compose.layout import Layout, layout
from cluster.compose.store_access import KINDS

STORES = KINDS
SERVER, MANAGER, NODE, FLEET = "api-server", "controller-manager", "node", "fleet"
MOVABLE = (*STORES, SERVER, MANAGER, "scheduler", FLEET)
"""The kinds of actor that can move, with the most urgent kind first."""
_FIRST_SERVER = f"{SERVER}-0"
"""The kubeconfig names this server."""


@dataclass(frozen=True)
class Replica:
    """An actor, with the `Machine.pin` of its host, or with "" if it has none yet."""

    name: str
    host: str
    is_ready: bool = True

    @property
    def kind(self) -> str:
        return self.name.rpartition("-")[0]

    @property
    def index(self) -> int:
        return int(self.name.rpartition("-")[2])


@dataclass(frozen=True)
class Move:
    replica: Replica
    target: Machine
    cause: str
    is_urgent: bool = True

    def __str__(self) -> str:
        if self.replica.host == self.target.pin:  # An unfinished move has recorded its target.
            return f"{self.replica.name} to {self.target.address}, {self.cause}"
        source = pinned_host(self.replica.host)
        return f"{self.replica.name} from {source} to {self.target.address}, {self.cause}"


class _Cost(NamedTuple):
    """The disadvantages of a host for a replica, with the most serious one first.

    A durable host beats any spot host, even if it has replicas, because a cloud can reclaim all
    spot hosts at once.
    """

    lacks_node: bool
    is_unselected: bool
    is_spot: bool
    peers_on_host: int
    peers_in_zone: int
    leaves_head_without_api: bool


_CAUSES = (
    "which has a node",
    "which matches --control-plane-selector",
    "which is not a spot host",
    "to spread the replicas over hosts",
    "to spread the replicas over zones",
    "so that a port-forward to Ray's head reaches the API",
)
"""The explanation of a move that lowers each field of `_Cost`."""


def is_selected(cluster: ClusterSpec, host: Machine) -> bool:
    if not cluster.control_plane_selector:
        return True
    from cluster.machinery import selectors  # Most commands do not need this package.

    return selectors.parse_labels(cluster.control_plane_selector).matches(host.labels)


@dataclass(frozen=True)
class Planner:
    """A snapshot of a cluster and of Ray's hosts. The collections of strings have pins."""

    cluster: ClusterSpec
    replicas: Sequence[Replica]
    """The actors of the movable kinds, and the nodes."""
    live: Sequence[Machine]
    draining: Collection[str] = ()
    lost: Collection[str] = ()
    """The hosts that are down and will not return. Other hosts that are down may return."""
    unusable: Collection[str] = ()
    """The live hosts that must not receive a replica."""
    hosts_are_pods: bool = False
    """Whether Ray runs in pods. Users then reach the API through the head, whose label is fixed."""

    def next_move(self) -> Move | None:
        """Return the most urgent move that is safe now, or None if the placement is final."""
        return next(self._evacuations(), None) or next(self._improvements(), None)

    def best_host(self, replica: Replica) -> Machine | None:
        """Choose a host for a replica. The head breaks ties, because Ray depends on it anyway."""

        def rank(host: Machine) -> tuple[object, ...]:
            has_gpus = "GPU" in host.resources
            return self._cost(replica, host), not host.is_head, has_gpus, host.host, host.address

        return min(self._candidates(), key=rank, default=None)

    def successor(self, supervisor_host: str) -> Machine | None:
        """Choose the host whose standby replaces a supervisor on a draining host."""
        if supervisor_host not in self.draining:
            return None
        standbys = {each.host for each in self.replicas if each.kind == STORES[0]}
        hosts = [host for host in self._candidates() if host.pin in standbys]
        return min(hosts, key=lambda h: (h.is_spot, not h.is_head, h.address), default=None)

    def with_host(self, name: str, pin: str) -> Planner:
        replicas = [Replica(name, pin) if each.name == name else each for each in self.replicas]
        return replace(self, replicas=replicas)

    def unselected(self) -> list[str]:
        """Return the replicas on live hosts that do not match the cluster's selector."""
        others = {host.pin for host in self.live if not is_selected(self.cluster, host)}
        return sorted(each.name for each in self.movable() if each.host in others)

    def movable(self) -> list[Replica]:
        replicas = [each for each in self.replicas if each.kind in MOVABLE]
        return sorted(replicas, key=lambda each: (MOVABLE.index(each.kind), each.index))

    def _evacuations(self) -> Iterator[Move]:
        for replica in self.movable():
            cause = self._cause_to_leave(replica)
            if cause and self._keeps_quorum(replica) and (target := self.best_host(replica)):
                yield Move(replica, target, cause)

    def _cause_to_leave(self, replica: Replica) -> str:
        if replica.host in self.draining:
            return "because Ray drains its host"
        if replica.host in self.lost:
            return "because its host is lost"
        is_at_risk = any(peer.host in self.draining for peer in self._peers(replica))
        if replica.kind in STORES and is_at_risk and self._host_of(replica) is None:
            return "because its host is down, and Ray drains another host of the store"
        return ""

    def _keeps_quorum(self, replica: Replica) -> bool:
        """Return whether a store can do without this member until it is rebuilt."""
        if replica.kind not in STORES:
            return True
        peers = self._peers(replica)
        ready = sum(peer.is_ready and self._host_of(peer) is not None for peer in peers)
        if self._host_of(replica) is not None and ready < len(peers):
            return False  # The store admits no member while another is down.
        return 2 * ready > len(peers) + 1

    def _improvements(self) -> Iterator[Move]:
        replicas = self.movable()
        if not all(each.is_ready and self._host_of(each) for each in replicas):
            return
        # The last replica moves first, so that the kubeconfig's API server keeps its address.
        for replica in sorted(replicas, key=lambda each: (MOVABLE.index(each.kind), -each.index)):
            current, target = self._host_of(replica), self.best_host(replica)
            if not current or not target or not self._keeps_quorum(replica):
                continue
            before, after = self._cost(replica, current), self._cost(replica, target)
            if after < before:
                changes = zip(_CAUSES, before, after, strict=True)
                cause = next(cause for cause, old, new in changes if old != new)
                yield Move(replica, target, cause, is_urgent=False)

    def _candidates(self) -> list[Machine]:
        """Return the possible targets. Ray's autoscaler cannot stop a host that has a replica."""
        cluster = self.cluster
        hosts = [host for host in self.live if host.pin not in self.draining]
        if cluster.ray_autoscaling:
            fixed_nodes = () if cluster.each_machine else cluster.node_names
            held = {r.host for r in self.replicas if r.kind != NODE or r.name in fixed_nodes}
            kept = [
                host
                for host in hosts
                if host.is_head
                or host.pin in held
                or (cluster.control_plane_selector and is_selected(cluster, host))
            ]
            hosts = kept if len(kept) >= cluster.min_hosts else hosts
        return [host for host in hosts if host.pin not in self.unusable]

    def _cost(self, replica: Replica, host: Machine) -> _Cost:
        staying = (peer for peer in self._peers(replica) if peer.host not in self.draining)
        peer_hosts = list(filter(None, map(self._host_of, staying)))
        is_head_covered = any(each.is_head for each in (host, *peer_hosts))
        is_needed_on_head = self.hosts_are_pods and replica.kind == SERVER
        return _Cost(
            lacks_node=self._needs_node(replica) and host.pin not in self._node_hosts,
            is_unselected=not is_selected(self.cluster, host),
            is_spot=host.is_spot,
            peers_on_host=sum(each.pin == host.pin for each in peer_hosts),
            peers_in_zone=sum(each.zone == host.zone for each in peer_hosts),
            leaves_head_without_api=is_needed_on_head and not is_head_covered,
        )

    def _needs_node(self, replica: Replica) -> bool:
        """Return whether a replica reaches pods through a node on its own host."""
        if self.cluster.node_namespaces:
            return replica.kind in (SERVER, MANAGER)
        has_node = replica.host in self._node_hosts
        return replica.name == _FIRST_SERVER or (replica.kind == SERVER and has_node)

    def _peers(self, replica: Replica) -> list[Replica]:
        """Return the replicas that do a replica's work if it fails."""
        peers = [each for each in self._by_kind[replica.kind] if each.name != replica.name]
        if replica.kind != MANAGER:
            return peers
        size = self.cluster.controller_managers
        return [each for each in peers if each.index // size == replica.index // size]

    def _host_of(self, replica: Replica) -> Machine | None:
        return self._by_pin.get(replica.host)

    @cached_property
    def _by_pin(self) -> dict[str, Machine]:
        return {host.pin: host for host in self.live}

    @cached_property
    def _by_kind(self) -> dict[str, list[Replica]]:
        return {kind: [each for each in self.replicas if each.kind == kind] for kind in MOVABLE}

    @cached_property
    def _node_hosts(self) -> set[str]:
        return {each.host for each in self.replicas if each.kind == NODE}


def replicas_of(placed: Layout) -> list[Replica]:
    instances = *placed.control_plane, *placed.nodes
    return [Replica(each.name, each.machine.pin) for each in instances]


def recorded(
    cluster: ClusterSpec, original: Sequence[Machine], replicas: Iterable[Replica]
) -> ClusterSpec:
    """Return a spec that has the hosts of these replicas. `original` has the layout's hosts."""
    # A named host may return at another address.
    names = {host.pin: f"host={host.host}" for host in original if host.host}
    moved = {each.name: names.get(each.host, each.host) for each in replicas}
    return replace(cluster, moved=cluster.moved | moved)


def first_hosts(cluster: ClusterSpec, live: Sequence[Machine], own: Machine) -> list[Machine]:
    """Return the hosts of a new cluster. An elastic cluster leaves the others to Ray."""
    if not cluster.is_elastic:
        return list(live)
    names = [f"{STORES[0]}-{index}" for index in range(cluster.members)]
    members = _place(Planner(cluster, [Replica(name, "") for name in names], live), names)
    pins = {own.pin, *(each.host for each in members)}
    return [host for host in live if host.is_head or host.pin in pins]


def assign(cluster: ClusterSpec, hosts: Sequence[Machine]) -> ClusterSpec:
    """Choose a host for each replica of a new cluster."""
    if len(hosts) == 1:
        return cluster
    cluster = _with_durable_node(cluster, hosts)
    planner = Planner(cluster, replicas_of(layout(cluster, hosts)), hosts)
    return recorded(cluster, hosts, _place(planner, [each.name for each in planner.movable()]))


def _with_durable_node(cluster: ClusterSpec, hosts: Sequence[Machine]) -> ClusterSpec:
    """Move the first node to a better host if the API server would follow it to a poor one."""

    def defects(host: Machine) -> tuple[bool, bool]:
        return not is_selected(cluster, host), host.is_spot

    nodes = layout(cluster, hosts).nodes
    best = min(hosts, key=lambda host: (defects(host), not host.is_head))
    if not nodes or any(defects(node.machine) == defects(best) for node in nodes):
        return cluster
    return recorded(cluster, hosts, [Replica(nodes[0].name, best.pin)])


def without_absent_hosts(
    cluster: ClusterSpec,
    original: Sequence[Machine],
    live: Sequence[Machine],
    kinds: Collection[str],
    added_nodes: Sequence[Replica] = (),
) -> ClusterSpec:
    """Choose new hosts for a stopped cluster's replicas of these kinds whose hosts are down."""
    placed = layout(cluster, [replace(host, away=False) for host in original])
    planner = Planner(cluster, [*replicas_of(placed), *added_nodes], live)
    absent = [
        each.name
        for each in planner.movable()
        if each.kind in kinds and find(Machine.pinned(each.host), live) is None
    ]
    return recorded(cluster, original, _place(planner, absent))


def _place(planner: Planner, names: Sequence[str]) -> list[Replica]:
    """Choose hosts for the named replicas in turn, regardless of their current hosts."""
    for name in names:
        planner = planner.with_host(name, "")
    for name in names:
        host = planner.best_host(Replica(name, ""))
        assert host is not None, "the caller runs on a live host"
        planner = planner.with_host(name, host.pin)
    return [each for each in planner.replicas if each.name in names]


def fatal_hosts(members: Mapping[str, str]) -> dict[str, list[str]]:
    """Given the host of each member, return the hosts without which the store has no quorum."""
    by_host = {
        host: [name for name in members if members[name] == host] for host in members.values()
    }
    return {host: names for host, names in by_host.items() if 2 * len(names) >= len(members)}
