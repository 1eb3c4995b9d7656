"""Determines a member's ID from its directory, its config, or the members of the store it joins."""

from __future__ import annotations

import asyncio
import logging
from dataclasses import replace
from typing import Any

from actors.seams import Seams
from raftstore.raft import folder
from raftstore.raft.folder import BootstrapConfig, Identity
from raftstore.raft.transport import PeerTransport

WAITING_S = 10.0
_logger = logging.getLogger(__name__)


class IdentityDiscovery:
    """Determines a member's identity and passes it to the peer transport.

    `head` is the snapshot head of the empty state.
    """

    def __init__(
        self,
        seams: Seams,
        path: str,
        bootstrap: BootstrapConfig,
        transport: PeerTransport,
        head: Any,
    ) -> None:
        self._seams, self._path, self._bootstrap = seams, path, bootstrap
        self._transport, self._head = transport, head
        self._incarnation = seams.randomness.getrandbits(62) + 1
        self._news = asyncio.Event()
        self._failure: OSError | None = None

    def open(self) -> None:
        """Read the identity from the data directory, or bootstrap a new store.

        Raises CorruptLog or OSError.
        """
        found = folder.begin(
            self._seams.disk, self._path, self._bootstrap, self._head, self._incarnation
        )
        if found is not None:
            self._identify(found)

    async def wait(self) -> Identity:
        """Wait until an existing member connects and assigns this member's ID. Raises OSError."""
        while self._transport.identity is None:
            _logger.warning(
                "%s is waiting for a peer to connect; check that it was added to the store",
                self._bootstrap.name,
            )
            timer = self._seams.clock.call_later(WAITING_S, self._news.set)
            try:
                await self._news.wait()
            finally:
                timer.cancel()
            self._news.clear()
            if self._failure is not None:
                raise self._failure
        return self._transport.identity

    def adopt(self, cluster: int, member: int) -> None:
        """Save the ID that a member of `cluster` has assigned. A disk error is raised by `wait`."""
        adopted = Identity(cluster, member, self._incarnation)
        try:
            folder.write(self._seams.disk, self._path, adopted)
            self._identify(adopted)
        except OSError as error:
            self._failure = error
        self._news.set()

    def _identify(self, found: Identity) -> None:
        self._transport.identity = found
        self._transport.me = replace(self._transport.me, incarnation=found.incarnation)
