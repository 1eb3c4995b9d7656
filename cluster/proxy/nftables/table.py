"""The base nftables table of a node, which does not depend on Services."""

from __future__ import annotations

from ipaddress import ip_network

from cluster.proxy.node_ranges import NodeRanges

SERVICES, PORTS, ENDPOINTS = "services", "ports", "endpoints"
REFUSED, REFUSED_PODS, MASQUERADED = "refused", "refused-pods", "masqueraded"
COMMON_MAX = 32
"""Services with up to this many endpoints share the chains that pick an endpoint. Chains added
later cannot use that map: nft 1.0.6 knows its type only in the transaction that creates it.
"""
_NEWLINE = "\n  "
_BEFORE_OTHERS = -105
"""Docker's and kube-proxy's rules for host ports have priority -100."""


def content(ranges: NodeRanges) -> str:
    """Return the declarations of a node's base nftables table.

    The maps `services` (Service addresses) and `ports` (node and host ports) dispatch to the chain
    that handles the traffic. The map `endpoints` lists each frontend's endpoints by index.
    Addresses in `refused` reject all clients, and addresses in `refused-pods` reject this node's
    pods.

    Traffic from pods of other nodes on the same host is left to those nodes' tables, because each
    node has its own view of the endpoints and its own endpoints under a Local policy.
    """
    ip, address, target = ranges.family.ip, ranges.family.address, _target(ranges)
    key = f"{address} . inet_proto . inet_service"
    picks = ((n, _pick(n, ranges)) for n in range(1, COMMON_MAX + 1))
    common = "\n".join(f"chain pick-{n} {{\n  {pick}\n}}" for n, pick in picks)
    priority = _BEFORE_OTHERS - ranges.is_first
    others = f"{ip} saddr {ranges.all_pods} {ip} saddr != {ranges.pods}"
    return f"""map {SERVICES} {{ type {key} : verdict; }}
map {PORTS} {{ type {key} : verdict; }}
map {ENDPOINTS} {{ typeof {target} . numgen random mod 2 : {ip} daddr . th dport; }}
set {REFUSED} {{ type {key}; }}
set {REFUSED_PODS} {{ type {key}; }}
set {MASQUERADED} {{ type {key}; }}
set own-pods {{ type {address} . {address}; elements = {{ {_pairs(ranges.pods)} }}; }}
chain refuse-others {{ type filter hook prerouting priority {_BEFORE_OTHERS - 2};
  {others} return
  ct state new {target} @{REFUSED} reject
  {ip} saddr {ranges.pods} ct state new {target} @{REFUSED_PODS} reject
}}
chain refuse-own {{ type filter hook output priority {_BEFORE_OTHERS - 2};
  ct state new {target} @{REFUSED} reject
}}
{common}
chain from-others {{ type nat hook prerouting priority {priority};
  {target} vmap @{PORTS}
  {others} return
  {target} vmap @{SERVICES}
}}
chain from-here {{ type nat hook output priority {priority};
  {target} vmap @{PORTS}
  {target} vmap @{SERVICES}
}}
chain back {{ type nat hook postrouting priority 95;
  {_NEWLINE.join(_ways_back(ranges))}
}}"""


def _target(ranges: NodeRanges) -> str:
    return f"{ranges.family.ip} daddr . meta l4proto . th dport"


def _pick(count: int, ranges: NodeRanges) -> str:
    """Return the rule that picks one of `count` endpoints at random."""
    drawn = f"{_target(ranges)} . numgen random mod {count}"
    return f"dnat {ranges.family.ip} to {drawn} map @{ENDPOINTS}"


def _pairs(pods: str) -> str:
    return ", ".join(f"{address} . {address}" for address in list(ip_network(pods).hosts())[1:])


def _ways_back(ranges: NodeRanges) -> list[str]:
    """Return the SNAT rules that route replies back through this host.

    Replies must pass through this host so that DNAT can be reversed. Without SNAT, they would
    bypass it if the client is the endpoint itself, or if the endpoint's host can reach the client
    directly.
    """
    as_node = f"snat to {ranges.address}"
    here = ", ".join(ranges.beside or [ranges.pods])
    pods, ip = ranges.all_pods, ranges.family.ip
    return [
        "ct status & dnat != dnat return",
        f"{ip} saddr . {ip} daddr @own-pods {as_node}",
        f"{ip} daddr {pods} fib saddr type local {as_node}",
        f"{ip} daddr {pods} {ip} daddr != {{ {here} }} {ip} saddr != {{ {here} }} {as_node}",
        f"{_target(ranges)} @{MASQUERADED} masquerade",
    ]
