"""The implementation of the seam `Hosts`, for a process that is connected to Ray."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, TypeVar

from ray.exceptions import RayError

from actors.errors import HostUnavailable
from actors.hosts import ray_calls, ray_cluster, ray_connection, ray_reservations
from actors.placement import Machine
from actors.seams.hosts import Message, Survey

T = TypeVar("T")


class RayHosts:
    """The asynchronous methods of `Hosts`. `child.ActorHosts` adds the others."""

    async def survey(self) -> Survey:
        return await _in_thread(ray_connection.survey)

    async def has_head(self) -> bool:
        return await ray_cluster.has_head()

    async def ask(self, machine: Machine, function: str, *arguments: Any) -> Any:
        return await asyncio.to_thread(ray_calls.ask, machine, function, *arguments)

    async def has_supervisor(self, cluster: str) -> bool:
        return await _in_thread(ray_connection.is_running, cluster)

    async def ask_supervisor(self, cluster: str, request: Message[T]) -> T:
        handle = await _in_thread(ray_connection.find_supervisor, cluster)
        if handle is None:
            raise HostUnavailable(f"cluster {cluster} has no supervisor")
        return request.result(await ray_calls.call_actor(handle.ask, request.encode()))

    async def release_all(self, cluster: str, node: str) -> None:
        await _in_thread(ray_reservations.release_all, cluster, node)


async def _in_thread(call: Callable[..., T], *arguments: Any) -> T:
    try:
        return await asyncio.to_thread(call, *arguments)
    except RayError as error:
        raise HostUnavailable(f"a call to Ray failed: {ray_connection.summary(error)}") from error
