"""Creates and deletes simulated nodes through the API."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from typing import Any

from cluster.client import Client, UnknownOutcome
from cluster.kubelet.simulated.nodes import FLEET, Model, new_nodes
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)

CONCURRENT = 24
CREATE_ATTEMPTS = 4


async def register(
    client: Client, count: int, model: Model, *, fleets: Sequence[str], prefix: str = "sim"
) -> list[str]:
    """Create `count` nodes and return their names. Their fleets then make them Ready.

    Raises ValueError if no addresses are left, ApiError or ClientError.
    """
    existing = (await client.list("nodes"))["items"]
    new = list(new_nodes(count, prefix, model, fleets, existing))
    await _each(new, partial(_create, client))
    return [node["metadata"]["name"] for node in new]


async def _create(client: Client, node: Object) -> None:
    """Create a node. Retry if the response is lost or late, which happens on a busy host."""
    for attempt in range(1, CREATE_ATTEMPTS + 1):
        try:
            await client.create("nodes", node)
            return
        except (ApiError, UnknownOutcome) as error:
            exists = isinstance(error, ApiError) and error.reason == "AlreadyExists"
            if exists and attempt > 1:
                return  # An earlier attempt created the node.
            timed_out = isinstance(error, UnknownOutcome) or error.code == 504
            if not timed_out or attempt == CREATE_ATTEMPTS:
                raise
            log.warning("retrying the creation of node %s: %s", node["metadata"]["name"], error)


async def simulated(client: Client) -> list[Object]:
    """Return all simulated Nodes."""
    found: list[Object] = (await client.list("nodes", label_selector=FLEET))["items"]
    return found


async def remove(client: Client, names: Iterable[str]) -> None:
    """Delete nodes, ignoring missing ones. Controllers then clean up their pods."""

    async def delete(name: str) -> None:
        try:
            await client.delete("nodes", name)
        except ApiError as error:
            if error.code != 404:
                raise

    await _each(names, delete)


async def _each(items: Iterable[Any], work: Callable[[Any], Awaitable[None]]) -> None:
    """Call `work` on each item with bounded concurrency. A failure cancels the other calls."""
    waiting = iter(list(items))

    async def worker() -> None:
        for item in waiting:
            await work(item)

    try:
        async with asyncio.TaskGroup() as group:
            for _ in range(CONCURRENT):
                group.create_task(worker())
    except ExceptionGroup as errors:
        # Callers expect an ApiError or a ClientError, and the other failures are usually the same.
        first = errors.exceptions[0]
        raise first from first.__cause__
