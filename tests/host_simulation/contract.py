"""The behaviour of the seam `Hosts`, which both Ray and its simulation must have.

Each check needs one idle host with 4 CPUs and 2 GPUs, and leaves no reservation.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from actors.control import messages
from actors.errors import ActorError, HostUnavailable
from actors.hosts import ray as ray_host
from actors.hosts import ray_takeover
from actors.placement import Machine
from actors.seams import Hosts
from actors.seams.hosts import Reserver

CLUSTER = "contract"


async def wait_for_free_cpus(reserver: Reserver, expected: float) -> None:
    """Wait for Ray's report of free resources, which lags."""
    async with asyncio.timeout(120):
        while (await reserver.available() or {}).get("CPU", 0) != expected:
            await asyncio.sleep(0.05)


async def the_survey_lists_the_callers_host(hosts: Hosts) -> None:
    reserver = hosts.reserver(CLUSTER, "node-1")
    survey = await hosts.survey()
    [host] = survey.schedulable
    assert host.node_id == await reserver.host_id()
    assert host.is_head
    assert host.resources == await reserver.total()
    assert not survey.draining
    assert not survey.reclaimed
    assert await hosts.has_head()


async def a_call_on_a_host_returns_or_raises(hosts: Hosts) -> None:
    [host] = (await hosts.survey()).live
    assert await hosts.ask(host, "operator:add", 2, 3) == 5
    with pytest.raises(ZeroDivisionError):
        await hosts.ask(host, "operator:truediv", 1, 0)


async def a_missing_supervisor_is_unavailable(hosts: Hosts) -> None:
    assert not await hosts.has_supervisor(CLUSTER)
    with pytest.raises(HostUnavailable, match="has no supervisor"):
        await hosts.ask_supervisor(CLUSTER, messages.GetStatus())


async def a_reservation_holds_its_resources_until_its_release(hosts: Hosts) -> None:
    reserver = hosts.reserver(CLUSTER, "node-1")
    group = await reserver.reserve({"CPU": 3})
    assert group is not None
    await wait_for_free_cpus(reserver, 1)
    host_id = await reserver.host_id()
    async with asyncio.timeout(120):  # Ray's head learns of a change later than the raylet.
        while (await hosts.demand().available())[host_id]["CPU"] != 1:
            await asyncio.sleep(0.05)
    assert await reserver.reserve({"CPU": 2}) is None
    assert [*await hosts.reserver(CLUSTER, "node-1").groups()] == [group]
    await reserver.release(group)
    await reserver.release(group)  # The response to the first call may have been lost.
    await wait_for_free_cpus(reserver, 4)
    assert await reserver.groups() == {}


async def each_reservation_has_its_own_gpu(hosts: Hosts) -> None:
    reserver = hosts.reserver(CLUSTER, "node-1")
    groups = [await reserver.reserve({"GPU": 1}) for _ in range(2)]
    assert sorted([await reserver.gpu_of(group) for group in groups if group]) == ["0", "1"]
    await hosts.release_all(CLUSTER, "node-1")


async def releasing_a_node_spares_other_nodes_and_clusters(hosts: Hosts) -> None:
    owners = [(CLUSTER, "node-1"), (CLUSTER, "node-10"), (f"{CLUSTER}-2", "node-1")]
    reservers = [hosts.reserver(*owner) for owner in owners]
    for reserver in reservers:
        assert await reserver.reserve({"CPU": 1})
    await hosts.release_all(CLUSTER, "node-1")
    assert [len(await reserver.groups()) for reserver in reservers] == [0, 1, 1]
    for owner in owners:
        await hosts.release_all(*owner)
    await wait_for_free_cpus(reservers[0], 4)


def check_blocking_calls() -> None:
    """Check the calls of a takeover, which `operations` simulates."""
    own = ray_host.own_machine(ray_host.machines())
    assert ray_host.schedulable_machines() == [own]
    assert not ray_host.is_running(CLUSTER)
    assert not ray_host.has_actors(CLUSTER, "standby-")
    assert ray_takeover.ask_reachable([own], 600, "operator:add", 2, 3) == [(own, 5)]
    absent = Machine("", "absent", "ab" * 28, {})  # Ray aborts the process for an invalid node ID.
    assert ray_takeover.ask_reachable([absent], 0.1, "operator:add", 2, 3) == []
    lock = "takeover", ray_host.namespace(CLUSTER), own
    with (
        ray_takeover.exclusive(*lock),
        pytest.raises(ActorError, match="another takeover is in progress"),
        ray_takeover.exclusive(*lock),
    ):
        pass


CHECKS: list[Callable[[Hosts], Awaitable[None]]] = [
    the_survey_lists_the_callers_host,
    a_call_on_a_host_returns_or_raises,
    a_missing_supervisor_is_unavailable,
    a_reservation_holds_its_resources_until_its_release,
    each_reservation_has_its_own_gpu,
    releasing_a_node_spares_other_nodes_and_clusters,
]
