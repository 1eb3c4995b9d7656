"""Starts the optional controllers, scheduler and simulated nodes next to the API server."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Any

from actors.component import Component
from actors.seams import Seams
from cluster.client import Client, ClientConfig, ClientError
from cluster.controllers.manager import ControllerManager
from cluster.kubelet.simulated import registration
from cluster.kubelet.simulated.fleet import Fleet
from cluster.kubelet.simulated.nodes import Model
from cluster.lab.envtest.options import Options
from cluster.lab.harness.dev_server import ELECTION, FLEET, HOST
from cluster.machinery import meta
from cluster.machinery.status import ApiError
from cluster.scheduler.scheduler import Scheduler

NODE_CHECK_S = 0.02


async def start(
    seams: Seams,
    options: Options,
    api_settings: Mapping[str, Any],
    access: Mapping[str, Any],
    stops: contextlib.AsyncExitStack,
) -> None:
    """Start the optional controllers, scheduler and simulated nodes, and wait for ready nodes.

    `access` holds the settings with which they connect to the API server. Raises OSError.
    """
    client = Client(ClientConfig.from_dict(access), seams, "raykube-envtest")
    stops.push_async_callback(client.close)

    async def run(component: Component, name: str, **config: Any) -> None:
        await component.start(seams, {"name": name, "client": access, **config})
        stops.push_async_callback(component.stop)

    try:
        if options.controllers:
            await _drop_lease(client, ControllerManager.lease_name)
            await run(
                ControllerManager(),
                "controller-manager",
                election=ELECTION,
                controllers=options.controllers,
                service_account_key=api_settings["service_account"].get("key", ""),
            )
        if options.scheduler:
            await _drop_lease(client, Scheduler.lease_name)
            await run(Scheduler(), "scheduler", election=ELECTION)
        if options.nodes:
            await run(Fleet(), FLEET, address=HOST)
            await _ensure_nodes(client, options.nodes)
    except (ApiError, ClientError) as error:
        if isinstance(error, ApiError) and error.code < 500 and error.code != 429:
            advice = "check the API server's admission flags"
        else:
            advice = "if the host is busy, run fewer tests in parallel"
        raise OSError(f"failed to start the optional components: {error}; {advice}") from error


async def _ensure_nodes(client: Client, count: int) -> None:
    """Create the nodes that an earlier process did not create, and wait until all are Ready."""
    missing = max(0, count - len(await registration.simulated(client)))
    await registration.register(client, missing, Model(), fleets=[FLEET], prefix="node")
    while not all(map(_is_ready, await registration.simulated(client))):
        await client.seams.clock.sleep(NODE_CHECK_S)


async def _drop_lease(client: Client, name: str) -> None:
    """Delete a leader election Lease that a killed process may have left behind.

    Otherwise the new process would wait up to an hour for the Lease to expire.
    """
    try:
        await client.delete("leases", name, "kube-system")
    except ApiError as error:
        if error.code != 404:
            raise


def _is_ready(node: meta.Object) -> bool:
    return meta.condition_is(node, "Ready")
