"""The responses that load balancers get at a Service's `healthCheckNodePort`."""

from __future__ import annotations

import asyncio
import json
from typing import Any

from actors.seams import system_seams
from cluster.proxy import health_checks
from cluster.proxy.health_checks import Check, HealthChecks
from cluster.proxy.rules import LocalNode

SERVICE: dict[str, Any] = {
    "metadata": {"namespace": "ns", "name": "web"},
    "spec": {"clusterIP": "10.2.0.5", "healthCheckNodePort": 31000},
}


def endpoint(address: str, node: str, **conditions: bool) -> dict[str, Any]:
    return {"addresses": [address], "nodeName": node, "conditions": conditions}


def test_node_and_host_count_their_own_ready_endpoints() -> None:
    found = [
        endpoint("10.1.1.2", "n1"),
        endpoint("10.1.1.3", "n1", ready=False, serving=True, terminating=True),
        endpoint("10.1.2.2", "n2", ready=True),
        endpoint("10.1.3.2", "n3", ready=True),
    ]
    here = LocalNode("n1", "10.1.1.1", beside=("n1", "n2"), machine=("192.0.2.7",))
    checks = health_checks.of_service(SERVICE, [{"endpoints": found}], here)
    assert {at: check.endpoints for at, check in checks.items()} == {
        ("10.1.1.1", 31000): 1,
        ("192.0.2.7", 31000): 2,
    }
    assert health_checks.of_service(SERVICE | {"spec": {}}, [], here) == {}


async def ask(port: int) -> tuple[str, dict[str, Any]]:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
    head, _, body = (await reader.read()).decode().partition("\r\n\r\n")
    writer.close()
    return head.split("\r\n")[0], json.loads(body)


def test_a_node_without_endpoints_reports_unavailable() -> None:
    async def test() -> None:
        checks = HealthChecks(system_seams())
        at = ("127.0.0.1", 0)
        for count, status in ((2, "200 OK"), (0, "503 Service Unavailable")):
            checks.replace("ns/web", {at: Check("ns/web", count)})
            await checks.apply()
            head, told = await ask(checks._open[at].port)
            assert head == f"HTTP/1.1 {status}"
            assert told["localEndpoints"] == count
            assert told["service"] == {"namespace": "ns", "name": "web"}
        await checks.stop()
        assert not checks._open

    asyncio.run(test())
