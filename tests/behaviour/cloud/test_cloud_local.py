from __future__ import annotations

from cloud_plane import balanced, manager

from cluster.cloud.providers.local import ADDRESSES

POOL = {"cloud_provider": "local", "load_balancer_pool": "127.200.0.128/31"}


async def address_of(plane, name):
    async def check():
        service = await plane.client.get("services", name, "default")
        ingress = service["status"]["loadBalancer"].get("ingress") or []
        return ingress and ingress[0]["ip"]

    return await plane.until(check)


def test_each_service_keeps_a_unique_address_until_deleted(control_plane):
    """Invariant: An address belongs to one Service at a time, even across a change of leader.

    Implemented in `local.Addresses`.
    """

    async def test(plane):
        await manager(plane, **POOL)
        for name in ("a", "b", "c"):
            await plane.client.create("services", balanced(name))
            if name != "c":
                await address_of(plane, name)
        held = {await address_of(plane, name) for name in ("a", "b")}
        assert held == {"127.200.0.128", "127.200.0.129"}

        async def told():
            events = await plane.items("events")
            return any(
                "no IPv4 address is left in the pool" in event["message"] for event in events
            )

        await plane.until(told)
        freed = await address_of(plane, "a")
        await plane.client.delete("services", "a", "default")
        assert await address_of(plane, "c") == freed

    control_plane(test)


def test_a_service_gets_its_requested_address(control_plane):
    async def test(plane):
        await manager(plane, **POOL)
        await plane.client.create("services", balanced("a", loadBalancerIP="127.200.0.129"))
        assert await address_of(plane, "a") == "127.200.0.129"
        other = {"spec": {"loadBalancerIP": "127.200.0.128"}}
        await plane.client.patch("services", "a", other, "default")

        async def moved():
            return await address_of(plane, "a") == "127.200.0.128"

        await plane.until(moved)
        held = {item["metadata"]["name"] for item in await plane.items(ADDRESSES, "")}
        assert "127.200.0.129" not in held

    control_plane(test)


def test_an_address_survives_a_leader_change(control_plane):
    async def test(plane):
        first = await manager(plane, **POOL)
        await plane.client.create("services", balanced("a", loadBalancerIP="127.200.0.129"))
        address = await address_of(plane, "a")
        await plane.stop(first)
        await plane.client.patch("services", "a", {"spec": {"loadBalancerIP": None}}, "default")
        await manager(plane, **POOL)
        await plane.client.create("services", balanced("b"))
        assert await address_of(plane, "b") == "127.200.0.128"
        assert await address_of(plane, "a") == address

    control_plane(test)
