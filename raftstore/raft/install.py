"""Streams snapshots, in checksummed chunks, to followers that have fallen behind the log."""

from __future__ import annotations

from actors.seams import Disk
from actors.seams.disk import File
from raftstore.raft.consensus import Position
from raftstore.raft.messages import (
    SnapshotChunk,
)
from raftstore.raft.snapshot import IncomingSnapshot, Snapshot

RESEND_S = 2.0


class SnapshotSender:
    """Sends a snapshot from the leader to one follower.

    The file stays open during the transfer, so a newer snapshot does not affect it.
    """

    def __init__(self, disk: Disk, path: str, position: Position, chunk_bytes: int) -> None:
        self.position, self._chunk_bytes = position, chunk_bytes
        self._file: File = disk.open(path)
        self._size = self._file.size()
        self._offset = 0
        self._sent_s = float("-inf")

    def next_message(self, term: int, now_s: float) -> SnapshotChunk | None:
        """Return the next chunk, or None while a recently sent chunk is unacknowledged."""
        if now_s - self._sent_s < RESEND_S:
            return None
        self._sent_s = now_s
        return {
            "type": "snapshot",
            "term": term,
            "position": self.position,
            "offset": self._offset,
            "data": self._file.read_at(self._offset, self._chunk_bytes),
            "size": self._size,
        }

    def answered(self, received_bytes: int) -> None:
        """Continue at the offset that the follower has acknowledged."""
        self._offset = min(received_bytes, self._size)
        self._sent_s = float("-inf")

    def close(self) -> None:
        self._file.close()


class SnapshotReceiver:
    """Receives a snapshot from the leader, chunk by chunk."""

    def __init__(self, disk: Disk, folder: str) -> None:
        self._disk, self._folder = disk, folder
        self._incoming: IncomingSnapshot | None = None

    def add(self, message: SnapshotChunk) -> Snapshot | None:
        """Add a chunk. If it is the last chunk, return the verified and durable snapshot.

        Raises CorruptSnapshot, after which the transfer must restart at the first chunk.
        """
        incoming = self._for(Position(*message["position"]))
        incoming.add(message["offset"], message["data"])
        if incoming.received_bytes < message["size"]:
            return None
        self._incoming = None
        return incoming.finish()

    @property
    def received_bytes(self) -> int:
        return self._incoming.received_bytes if self._incoming else 0

    def abandon(self) -> None:
        if self._incoming is not None:
            self._incoming.abandon()
            self._incoming = None

    def _for(self, position: Position) -> IncomingSnapshot:
        if self._incoming is None or self._incoming.position != position:
            self.abandon()
            self._incoming = IncomingSnapshot(self._disk, self._folder, position)
        return self._incoming
