"""A Node's addresses, some from its kubelet and some from its cloud provider."""

from __future__ import annotations

from typing import Any

from cluster.cloud.controllers import instances
from cluster.kubelet.host import node_object

IPV4 = {"type": "InternalIP", "address": "192.0.2.1"}
IPV6 = {"type": "InternalIP", "address": "fd00::101"}
OUTER = {"type": "ExternalIP", "address": "198.51.100.1"}
NAME = {"type": "Hostname", "address": "node-0"}


def node(*addresses: dict[str, str], **annotations: str) -> dict[str, Any]:
    return {"metadata": {"annotations": annotations}, "status": {"addresses": [*addresses]}}


def test_a_node_keeps_an_ipv6_address_unknown_to_the_cloud() -> None:
    assert instances.addresses(node(IPV4, IPV6, NAME), [IPV4, OUTER]) == [IPV4, OUTER, IPV6, NAME]
    own = node(IPV4, IPV6, NAME, **{instances.PROVIDED_IP: IPV4["address"]})
    assert instances.addresses(own, [OUTER, IPV4]) == [IPV4, IPV6, OUTER, NAME]
    assert instances.addresses(node(IPV4, NAME), [IPV4, OUTER]) == [IPV4, OUTER, NAME]


def test_a_dual_stack_kubelet_keeps_the_addresses_from_the_cloud() -> None:
    *told, directive = node_object.all_addresses([IPV4, IPV6, NAME], node(IPV4, OUTER, NAME))
    assert told == [IPV4, IPV6, NAME, OUTER]
    assert directive == {"$patch": "replace"}
