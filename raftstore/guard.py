"""Prevents a client from using another store, or a store that has lost writes.

Both can appear only behind a new connection, so each connection is checked once.
"""

from __future__ import annotations

import logging

from raftstore import wire
from raftstore.connection import ServerConnection
from raftstore.identity import format_id
from raftstore.types import MemberStatus

CHECK_TIMEOUT_S = 5.0
_logger = logging.getLogger(__name__)


class StoreGuard:
    """Admits only a leader of the store `store_id` that has every observed revision."""

    def __init__(self, store_id: str) -> None:
        self._store_id = store_id
        self._revision = 0
        self._is_rolled_back = False
        self.refusal = ""
        """Why the last leader was not admitted, or an empty string."""

    def observe(self, revision: int) -> None:
        self._revision = max(self._revision, revision)

    async def admits(self, connection: ServerConnection) -> bool:
        """Check a connection to a leader. Raises StoreError, ConnectionLost or TimeoutError."""
        # A rollback is final, because the store reuses the lost revisions for other writes.
        if self._is_rolled_back:
            return False
        observed, deadline_s = self._revision, connection.clock.now() + CHECK_TIMEOUT_S
        # The linearizable request waits until a new leader has applied all committed entries.
        members = wire.decode_members(await connection.request("member_list", [True], deadline_s))
        status = MemberStatus(*await connection.request("status", [], deadline_s))
        store_id, refusal = format_id(members.cluster_id), ""
        if store_id != self._store_id:
            refusal = (
                f"{status.name} at {status.address} belongs to store {store_id}, "
                f"not {self._store_id}: stop that member"
            )
        elif status.revision < observed:
            self._is_rolled_back = True
            refusal = (
                f"the revision of {status.name} fell from {observed} to {status.revision}, so "
                "writes are lost: run `raykube stop`, put back newer data directories if you "
                "have them, and run `raykube start`"
            )
        if refusal and refusal != self.refusal:
            _logger.error("refusing to use the store: %s", refusal)
        self.refusal = refusal
        return not refusal
