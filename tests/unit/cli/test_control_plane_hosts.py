"""A new cluster's store and API servers go to durable hosts, spread over zones."""

from dataclasses import replace

from actors.placement import ZONE, Machine
from cluster import compose
from cluster.compose import ClusterSpec, control_plane_hosts

SPOT = {"ray.io/market-type": "spot"}
CLUSTER = ClusterSpec("test", "/none", 16)


def host(number: int, labels: dict[str, str] | None = None, *, is_head: bool = False) -> Machine:
    resources = {"node:__internal_head__": 1.0} if is_head else {}
    return Machine(f"10.0.0.{number}", "", str(number), resources, labels or {})


def placed(*hosts: Machine) -> tuple[str, str]:
    """Return the numbers of the members' hosts, and that of the API server's host."""
    layout = compose.layout(control_plane_hosts.assign(CLUSTER, hosts), hosts)
    members = "".join(member.machine.node_id for member in layout.members)
    return members, layout.api_servers[0].machine.node_id


def test_spot_hosts_are_used_only_if_there_are_no_others() -> None:
    assert placed(host(1, SPOT), host(2, SPOT), host(3, is_head=True)) == ("333", "3")
    assert placed(host(1, SPOT), host(2, SPOT), host(3, SPOT)) == ("123", "1")


def test_of_two_hosts_the_head_gets_the_majority() -> None:
    assert placed(host(1), host(2, is_head=True)) == ("212", "2")


def test_members_are_spread_over_zones() -> None:
    assert placed(*(host(n, {ZONE: zone}) for n, zone in enumerate("aabbc", 1))) == ("135", "1")


def test_members_stay_with_a_named_host_whose_address_and_role_have_changed() -> None:
    hosts = replace(host(1, SPOT), host="a"), replace(host(2, is_head=True), host="b")
    cluster = control_plane_hosts.assign(CLUSTER, hosts)
    later = replace(host(8, is_head=True), host="a"), replace(host(9), host="b")
    assert {member.address for member in compose.layout(cluster, later).members} == {"10.0.0.9"}


def test_only_a_host_with_most_members_is_fatal() -> None:
    assert control_plane_hosts.fatal_hosts({"a": "1", "b": "2", "c": "3"}) == {}
    assert control_plane_hosts.fatal_hosts({"a": "1", "b": "2", "c": "1"}) == {"1": ["a", "c"]}
