"""The kernel state of the `ipvs` proxy mode. `test_services` tests its traffic."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
from lab import PODS, Lab, Services, endpoints, service

from capabilities import fixture_needs
from cluster.netfilter import virtual_servers

LISTED = Path("/proc/thread-self/net/ip_vs")


@pytest.fixture(scope="module")
@fixture_needs("ipvs-proxy")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    made = Lab(tmp_path_factory.mktemp("ipvs"))
    made.pod("node-0", 2)
    made.pod("node-1", 2)
    yield made
    made.close()


@pytest.mark.parametrize(("scheduler", "pods"), [("rr", 2), ("sh", 1)])
def test_ipvs_uses_the_configured_scheduler(lab: Lab, scheduler: str, pods: int) -> None:
    """Round robin, or by a hash of the client address."""
    services = Services(lab, "ipvs", scheduler)
    wanted = service("10.17.0.5", externalIPs=["203.0.113.7"])
    services.apply(wanted, endpoints("10.16.1.2", "10.16.2.2"))
    listed = lab.at("machine", LISTED.read_text)
    assert f"TCP  0A110005:0050 {scheduler} " in listed
    assert f"TCP  CB007107:0050 {scheduler} " in listed
    assert len({lab.ask("machine", "10.17.0.5", 80)[0] for _ in range(4)}) == pods
    services.close()
    lab.at("machine", partial(virtual_servers.remove, PODS))
    assert "TCP" not in lab.at("machine", LISTED.read_text)
