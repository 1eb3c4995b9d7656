"""Load balancer addresses on the hosts of a cluster."""

from __future__ import annotations

import asyncio
from typing import Any, cast

import pytest

from cluster.client import Client
from cluster.cloud.interface import CloudError
from cluster.cloud.providers.local import Addresses
from cluster.machinery.address_pools import Pool


@pytest.mark.parametrize(
    ("spec", "said"),
    [
        ({"ipFamilies": ["IPv6"]}, "has no IPv6 address: add some"),
        ({"loadBalancerIP": "2001:db8::1"}, "2001:db8::1 is none of IPv4"),
    ],
)
def test_a_service_reports_why_it_has_no_load_balancer(spec: dict[str, Any], said: str) -> None:
    addresses = Addresses(cast(Client, None), Pool("192.0.2.8/29"))
    service: dict[str, Any] = {"metadata": {"uid": "u"}, "spec": spec}
    with pytest.raises(CloudError, match=said):
        asyncio.run(addresses.ensure(service, []))
