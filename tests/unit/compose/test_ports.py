"""How components avoid the random ports of Ray's workers."""

from __future__ import annotations

import json
import re
from dataclasses import replace

from actors.hosts import ray_head
from actors.placement import Machine
from cluster import compose
from cluster.compose.layout import RAY_WORKER_PORTS

SPEC = compose.ClusterSpec("one", "/var/lib/one", 16, nodes=3, fleets=2, etcd=True)
OWN = [Machine("127.16.0.1", "local", "0", {})]
OF_OTHERS = [Machine(f"10.0.0.{n}", str(n), str(n), {}) for n in (1, 2)]


def ports(machines: list[Machine], spec: compose.ClusterSpec = SPEC) -> set[int]:
    """Every port in the configurations of a cluster's components."""
    components = [one.config for a in compose.plan(spec, machines).actors for one in a.components]
    found = re.findall(r'\d\.\d+:(\d+)\b(?!":)|"port": (\d+)', json.dumps(components))
    return {int(address or port) for address, port in found}


def test_on_an_existing_ray_cluster_components_avoid_worker_ports() -> None:
    for machines in (OF_OTHERS, OF_OTHERS[:1], [Machine("127.0.0.1", "", "", {})]):
        found = ports(machines)
        assert {2379, 6443, 21250, 21257, 21259, 23379} <= found
        assert not found & set(RAY_WORKER_PORTS)


def test_a_cluster_with_its_own_ray_has_the_usual_ports_and_keeps_workers_off_them() -> None:
    assert {2379, 6443, 10250, 10257, 10259, 12379} <= ports(OWN)
    command = ray_head._command("127.16.0.1:6316", "/tmp/ray")
    assert {"--min-worker-port=0", "--max-worker-port=0"} <= set(command)


def test_components_listen_at_the_ports_that_were_chosen_for_them() -> None:
    usual = compose.usual_ports(compose.layout(SPEC, OF_OTHERS))
    chosen = {place: port + 1 for ports in usual.values() for place, port in ports.items()}
    before, now = ports(OF_OTHERS), ports(OF_OTHERS, replace(SPEC, ports=chosen))
    assert {port + 1 for port in before - {53}} | {53} == now
    assert not compose.usual_ports(compose.layout(SPEC, OWN))  # each has an address of its own


def test_a_user_chosen_api_port_is_kept() -> None:
    spec = compose.ClusterSpec("one", "/var/lib/one", 16, api_port=16443)
    urls = compose.plan(spec, OF_OTHERS).layout.api_urls
    assert urls == ["https://10.0.0.1:16443"]
