"""Records the supervisor's term in the store, where supervisors in other Ray clusters can see
it.
"""

from __future__ import annotations

import asyncio
import contextlib

from actors import replica, tls
from actors.fencing import Term
from actors.seams import system_seams
from cluster.compose import copies, store_access
from raftstore.client import StoreClient
from raftstore.endpoint import MemberClient
from raftstore.errors import StoreError
from raftstore.types import Compare, Put, Range

PREFIX = "/raykube/supervisor-term/"
TIMEOUT_S = 3.0


async def exchange(folder: str, own: Term) -> Term:
    """Write this supervisor's term (generation number) to the store if it is the highest.

    Returns the highest term found. This also works if the store has no quorum or is not running,
    because the supervisor must be able to start the store.
    """
    cluster = replica.read_term(folder)[1]
    key = (PREFIX + cluster).encode()
    members = list(store_access.client_addresses(folder).values())
    certificates = store_access.certificates(folder)
    context = tls.client_context(certificates)
    clients = [MemberClient(system_seams(), member, context, TIMEOUT_S) for member in members]
    responses = await asyncio.gather(*(_read(client, key) for client in clients))
    found = [each for each in responses if each is not None]
    recorded, revision = max(found, default=(Term(), 0))
    if recorded < own and len(found) * 2 > len(members):
        await _publish(StoreClient(members, certificates, TIMEOUT_S), key, own, revision)
    copies.demote(folder, recorded, cluster)
    return max(recorded, own)


async def _publish(client: StoreClient, key: bytes, term: Term, revision: int) -> None:
    """Write the supervisor's term to `key` in the store, unless the key changed after
    `revision`.
    """
    await client.start(system_seams())
    try:
        with contextlib.suppress(StoreError):  # The next exchange tries again.
            value = f"{term.number} {term.host}".encode()
            await client.txn([Compare(key, "mod", "=", revision)], [Put(key, value)])
    finally:
        await client.stop()


async def _read(member: MemberClient, key: bytes) -> tuple[Term, int] | None:
    """Read the supervisor's term and its revision from one store member.

    Returns None if the member does not respond.
    """
    async with member:
        try:
            found = (await member.execute(Range(key))).kvs
        except StoreError:
            return None
    if not found:
        return Term(), 0
    number, _, host = found[0].value.decode().partition(" ")
    return Term(int(number), host), found[0].mod_revision
