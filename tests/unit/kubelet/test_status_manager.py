"""The number of requests needed to report a pod's status."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any
from unittest import mock

import pytest

from actors.seams import system_seams
from cluster.client import Client, ClientConfig, Unreachable
from cluster.kubelet.pods.status_manager import StatusManager
from cluster.machinery import status

LONG_S = 3600.0
CREATING, RUNNING = {"phase": "Pending"}, {"phase": "Running"}


def with_statuses(
    api: Any, test: Callable[[StatusManager, dict[str, Any]], Awaitable[None]]
) -> list[str]:
    """Return the phases that were reported to the API."""
    pod = api.put("pods", {"metadata": {"name": "p", "namespace": "ns"}, "spec": {}})

    async def run() -> None:
        seams = system_seams()
        client = Client(ClientConfig((api.url,)), seams)
        statuses = StatusManager(client, seams)
        try:
            await test(statuses, pod)
        finally:
            await statuses.stop()
            await client.close()

    asyncio.run(run())
    return [obj["status"]["phase"] for _, _, obj in api.changes if "status" in obj]


def test_a_superseded_status_is_not_sent(api: Any) -> None:
    async def test(statuses: StatusManager, pod: dict[str, Any]) -> None:
        statuses.set(pod, CREATING, patience_s=LONG_S)
        statuses.set(pod, RUNNING)
        await statuses.flush(pod["metadata"]["uid"])

    assert with_statuses(api, test) == ["Running"]


def test_a_delayed_status_is_sent_when_its_delay_expires(api: Any) -> None:
    async def test(statuses: StatusManager, pod: dict[str, Any]) -> None:
        statuses.set(pod, CREATING, patience_s=0.01)
        await asyncio.to_thread(api.wait, lambda: "status" in (api.get("pods", "p", "ns") or {}))

    assert with_statuses(api, test) == ["Pending"]


def test_a_status_keeps_its_delay_while_an_earlier_one_is_in_flight() -> None:
    async def send() -> None:
        def set_delayed_status(*_args: Any, **_options: Any) -> None:
            statuses.set(pod, CREATING, patience_s=LONG_S)

        pod = {"metadata": {"name": "p", "namespace": "ns", "uid": "u"}}
        statuses = StatusManager(client, system_seams())
        client.patch.side_effect = set_delayed_status
        statuses.set(pod, RUNNING)
        await statuses.flush("u")
        await statuses.stop()

    client = mock.AsyncMock()
    asyncio.run(send())
    assert client.patch.await_count == 1


def test_waiting_for_a_delayed_status_flushes_it(api: Any) -> None:
    async def test(statuses: StatusManager, pod: dict[str, Any]) -> None:
        statuses.set(pod, CREATING, patience_s=LONG_S)
        await statuses.flush(pod["metadata"]["uid"])

    assert with_statuses(api, test) == ["Pending"]


def test_an_unchanged_status_is_sent_only_once(api: Any) -> None:
    async def test(statuses: StatusManager, pod: dict[str, Any]) -> None:
        statuses.set(pod, RUNNING)
        await asyncio.sleep(0)  # The first update is now in flight.
        statuses.set(pod, dict(RUNNING))
        await statuses.flush(pod["metadata"]["uid"])

    assert with_statuses(api, test) == ["Running"]


def test_the_address_of_a_new_sandbox_replaces_that_of_the_old_one(api: Any) -> None:
    async def test(statuses: StatusManager, pod: dict[str, Any]) -> None:
        for ip in ("10.88.0.5", "10.88.0.6"):
            ips = {"podIP": ip, "podIPs": [{"ip": ip}], "hostIPs": [{"ip": "10.16.1.1"}]}
            statuses.set(pod, RUNNING | ips)
            await statuses.flush(pod["metadata"]["uid"])

    with_statuses(api, test)
    reported = api.get("pods", "p", "ns")["status"]
    assert reported["podIPs"] == [{"ip": "10.88.0.6"}]
    assert reported["hostIPs"] == [{"ip": "10.16.1.1"}]


@pytest.mark.parametrize(
    ("error", "uid_in_api", "attempts"),
    [
        (Unreachable("refused"), "u", 2),
        (status.failure(409, "Conflict", "modified"), "u", 2),
        (status.failure(409, "Conflict", "another UID"), "successor", 1),
        (status.failure(404, "NotFound", "deleted"), "u", 1),
    ],
)
def test_a_status_is_retried_only_while_its_pod_exists(
    error: Exception, uid_in_api: str, attempts: int
) -> None:
    async def send() -> None:
        statuses = StatusManager(client, system_seams())
        statuses.set({"metadata": {"name": "p", "namespace": "ns", "uid": "u"}}, RUNNING)
        await statuses.flush("u")

    client = mock.AsyncMock()
    client.patch.side_effect = [error, {}]
    client.get.return_value = client.find.return_value = {"metadata": {"uid": uid_in_api}}
    asyncio.run(send())
    assert client.patch.await_count == attempts
