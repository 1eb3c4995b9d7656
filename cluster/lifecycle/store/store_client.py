"""Runs a command's calls to the store, with the cluster's certificate."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TypeVar

from actors.seams import system_seams
from cluster import compose
from cluster.compose import store_access
from cluster.compose.store_access import AUX, MAIN, StoreGroup
from cluster.lifecycle.errors import InvalidRequest, LifecycleError
from raftstore.client import StoreClient
from raftstore.errors import StoreError, Unavailable, UnknownOutcome

T = TypeVar("T")
TIMEOUT_S = 10.0


def run(
    cluster: compose.ClusterSpec,
    work: Callable[[StoreClient], Awaitable[T]],
    group: StoreGroup = MAIN,
) -> T:
    """Run `work` with a started store client and return its result. Raises LifecycleError."""
    if group is AUX and not cluster.aux_store:
        hint = "`raykube up --aux-store events` creates a new cluster with one"
        raise InvalidRequest(f"cluster {cluster.name} has no auxiliary store", hint=hint)
    hint = f"see `raykube store status{' --aux' * (group is AUX)} --name {cluster.name}`"
    try:
        return asyncio.run(_run(cluster, work, group))
    except UnknownOutcome as error:
        raise LifecycleError(
            f"the outcome of the request is unknown: {error}", hint=hint
        ) from error
    except StoreError as error:
        raise LifecycleError(f"the store rejected the request: {error}", hint=hint) from error


def has_quorum(cluster: compose.ClusterSpec, group: StoreGroup) -> bool:
    async def ask(client: StoreClient) -> bool:
        if not any(status.leader_id for status in await client.status()):
            return False
        try:
            await client.member_list()
        except Unavailable:
            return False
        return True

    return run(cluster, ask, group)


async def _run(
    cluster: compose.ClusterSpec, work: Callable[[StoreClient], Awaitable[T]], group: StoreGroup
) -> T:
    addresses = [*store_access.client_addresses(cluster.folder, group).values()]
    certificates = store_access.certificates(cluster.folder)
    client = StoreClient(addresses, certificates, TIMEOUT_S, store_id=cluster.store_id(group))
    await client.start(system_seams())
    try:
        return await work(client)
    finally:
        await client.stop()
