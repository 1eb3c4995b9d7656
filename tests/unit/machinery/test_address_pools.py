from __future__ import annotations

import pytest

from cluster.machinery.address_pools import Pool
from cluster.machinery.ip_families import IPV4, IPV6


def test_a_pool_gives_the_first_address_that_is_free() -> None:
    pool = Pool("192.0.2.8/31, 192.0.2.20-192.0.2.21")
    taken = {"192.0.2.8", "192.0.2.9"}
    assert pool.choose(IPV4, taken) == "192.0.2.20"
    assert pool.choose(IPV4, {*taken, "192.0.2.20"}) == "192.0.2.21"


def test_a_pool_has_addresses_of_both_families_and_never_mixes_them() -> None:
    pool = Pool("192.0.2.8,2001:db8::8-2001:db8::9")
    assert pool.choose(IPV6, {"2001:db8::8"}) == "2001:db8::9"
    assert (pool.has(IPV4), pool.has(IPV6), Pool("2001:db8::/64").has(IPV4)) == (True, True, False)
    with pytest.raises(LookupError, match="no IPv6 address is left"):
        pool.choose(IPV6, {"2001:db8::8", "2001:db8::9"})


def test_a_pool_gives_the_requested_address_or_the_reason() -> None:
    pool = Pool("192.0.2.8/30")
    assert pool.choose(IPV4, {"192.0.2.8"}, "192.0.2.10") == "192.0.2.10"
    with pytest.raises(LookupError, match=r"192\.0\.2\.8 is taken"):
        pool.choose(IPV4, {"192.0.2.8"}, "192.0.2.8")
    with pytest.raises(LookupError, match=r"192\.0\.2\.1 is not in the pool 192\.0\.2\.8/30"):
        pool.choose(IPV4, (), "192.0.2.1")


def test_an_empty_pool_reports_a_remedy() -> None:
    with pytest.raises(LookupError, match="enlarge --load-balancer-pool"):
        Pool("192.0.2.8").choose(IPV4, {"192.0.2.8"})


@pytest.mark.parametrize(
    "text",
    ["", "web", "192.0.2.9-192.0.2.8", "192.0.2.1/24", "2001:db8::1/64", "192.0.2.1-2001:db8::1"],
)
def test_an_invalid_address_range_is_rejected(text: str) -> None:
    with pytest.raises(ValueError):  # noqa: PT011
        Pool(text)
