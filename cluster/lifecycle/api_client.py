"""Runs an operation's requests to the API server, as the administrator."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TypeVar

from actors.seams import system_seams
from cluster import compose
from cluster.client import Client, ClientConfig, ClientError
from cluster.lifecycle.errors import LifecycleError
from cluster.machinery.status import ApiError

T = TypeVar("T")


def with_api(cluster: compose.ClusterSpec, work: Callable[[Client], Awaitable[T]]) -> T:
    """Run `work` with an administrator's API client and return its result."""
    return with_kubeconfig(cluster.path("kubeconfig"), work)


def with_kubeconfig(kubeconfig: str, work: Callable[[Client], Awaitable[T]]) -> T:
    async def run() -> T:
        config = ClientConfig.from_kubeconfig(kubeconfig)
        client = Client(config, system_seams(), "raykube")
        try:
            return await work(client)
        finally:
            await client.close()

    try:
        return asyncio.run(run())
    except (ApiError, ClientError, ValueError) as error:
        raise LifecycleError(str(error)) from error
    except ExceptionGroup as group:
        first = group.exceptions[0]
        if isinstance(first, ApiError | ClientError | ValueError):
            raise LifecycleError(str(first)) from group
        raise
