"""The base chains of a node, which do not depend on Services."""

from __future__ import annotations

from ipaddress import ip_network

from cluster.netfilter import iptables
from cluster.netfilter.iptables import Hook
from cluster.netfilter.objects import Objects
from cluster.proxy.node_ranges import NodeRanges

MARKED = "0x4000/0x4000"
"""The mark on packets that need SNAT, the same as in kube-proxy."""


class Names:
    """The names of a node's iptables chains.

    The chain `services` matches Service addresses, and `ports` matches node ports and host ports.
    The chain `refused`, in the `filter` table, rejects traffic to addresses without endpoints.
    """

    def __init__(self, ranges: NodeRanges) -> None:
        self.own = own = iptables.prefix(ranges.table)
        self.services, self.ports, self.refused = f"{own}SERVICES", f"{own}PORTS", f"{own}REFUSED"
        self.from_others, self.from_here = f"{own}IN", f"{own}OUT"
        if ranges.is_first:
            self.from_others = iptables.first(self.from_others)
            self.from_here = iptables.first(self.from_here)
        self.back, self.refuse = f"{own}BACK", f"{own}REFUSE"
        self.changed, self.itself = f"{own}CHANGED", f"{own}ITSELF"
        self.balanced = f"{own}BALANCED"


def hooks(ranges: NodeRanges) -> list[Hook]:
    names = Names(ranges)
    return [
        Hook("nat", "PREROUTING", names.from_others),
        Hook("nat", "OUTPUT", names.from_here),
        Hook("nat", "POSTROUTING", names.back),
        Hook("filter", "INPUT", names.refuse),
        Hook("filter", "FORWARD", names.refuse),
        Hook("filter", "OUTPUT", names.refused),
    ]


def content(ranges: NodeRanges, *, is_beside_ipvs: bool = False) -> Objects:
    """Return the base iptables chains of a node.

    Traffic from pods of other nodes on the same host is left to those nodes' chains, because each
    node has its own view of the endpoints and its own endpoints under a Local policy.
    """
    names = Names(ranges)
    beside_ipvs = _beside_ipvs(ranges, names) if is_beside_ipvs else {}
    return Objects(
        chains={
            f"nat/{names.services}": (),
            f"nat/{names.ports}": (),
            f"nat/{names.from_others}": (f"-j {names.ports}", *_own_pods(ranges, names.services)),
            f"nat/{names.from_here}": (f"-j {names.ports}", f"-j {names.services}"),
            f"nat/{names.back}": _ways_back(ranges),
            f"filter/{names.refused}": (),
            f"filter/{names.refuse}": _own_pods(ranges, names.refused),
        }
        | beside_ipvs
    )


def _own_pods(ranges: NodeRanges, to: str) -> tuple[str, ...]:
    """Return iptables rules that jump to the chain `to`, except for traffic from other nodes'
    pods.
    """
    return f"-s {ranges.pods} -j {to}", f"-s {ranges.all_pods} -j RETURN", f"-j {to}"


def _ways_back(ranges: NodeRanges) -> tuple[str, ...]:
    """Return the SNAT rules that route replies back through this host.

    Replies must pass through this host so that DNAT can be reversed. Without SNAT, they would
    bypass it if the client is the endpoint itself, or if the endpoint's host can reach the client
    directly.
    """
    return (
        f"-d {ranges.pods} -m mark --mark {MARKED} {_as_node(ranges)}",
        f"! -d {ranges.all_pods} -m mark --mark {MARKED} -j MASQUERADE",
        "-m conntrack ! --ctstate DNAT -j RETURN",
        *_from_afar(ranges),
    )


def _from_afar(ranges: NodeRanges) -> tuple[str, ...]:
    local = ranges.beside or [ranges.pods]
    return (
        f"-d {ranges.pods} -m addrtype --src-type LOCAL {_as_node(ranges)}",
        *(f"{side} {pods} -j RETURN" for side in ("-d", "-s") for pods in local),
        f"-d {ranges.all_pods} {_as_node(ranges)}",
    )


def _as_node(ranges: NodeRanges) -> str:
    return f"-j SNAT --to-source {ranges.address}"


def _beside_ipvs(ranges: NodeRanges, names: Names) -> dict[str, tuple[str, ...]]:
    """Return the additional iptables chains that IPVS mode needs.

    IPVS does not set the DNAT status, so only the original destination distinguishes Service
    connections from direct ones. Hairpin connections are not marked either. The packets
    pass through the chain INPUT, where the host's firewall must not drop those of pods.
    """
    pods = [str(each) for each in list(ip_network(ranges.pods).hosts())[1:]]
    nodes = [str(ip_network(each)[1]) for each in ranges.beside or [ranges.pods]]
    changed = f"-j {names.changed}"
    return {
        f"filter/{names.balanced}": (),
        f"filter/{names.refuse}": (
            f"-s {ranges.all_pods} -m conntrack --ctstate NEW -j {names.balanced}",
            *_own_pods(ranges, names.refused),
        ),
        f"nat/{names.back}": (
            "-o lo -j RETURN",
            *_ways_back(ranges)[:2],
            *(f"-m conntrack --ctorigdst {node} {changed}" for node in nodes),
            f"-m conntrack --ctorigdst {ranges.all_pods} ! --ctstate DNAT -j RETURN",
            changed,
        ),
        f"nat/{names.changed}": (
            f"-s {ranges.pods} -d {ranges.pods} -j {names.itself}",
            *_from_afar(ranges),
        ),
        f"nat/{names.itself}": tuple(f"-s {pod} -d {pod} {_as_node(ranges)}" for pod in pods),
    }
