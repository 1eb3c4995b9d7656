"""etcd's Maintenance service."""

from __future__ import annotations

import contextlib
import hashlib
import logging
from collections.abc import AsyncIterator, Iterator, Mapping
from typing import Any

from actors.seams.disk import File
from raftstore import survivors
from raftstore.backup.file import parts, write
from raftstore.errors import (
    BadTransferee,
    Compacted,
    InvalidRequest,
    MemberNotFound,
    Unavailable,
)
from raftstore.gateway import protocol_pb2 as pb
from raftstore.gateway.calls import Calls
from raftstore.gateway.core import LATEST_VERSION, Asker, Core
from raftstore.types import AlarmKind
from raftstore.wire import Kind

ALARMS: dict[int, AlarmKind] = {pb.NOSPACE: "nospace", pb.CORRUPT: "corrupt"}
ALARM_NUMBERS: dict[str, Any] = {kind: number for number, kind in ALARMS.items()}
NEVER_COMPACTED = -1
PIECE_S = 30.0
"""The timeout for one chunk of a member's export."""
_logger = logging.getLogger(__name__)


class Maintenance:
    """Implements etcd's Maintenance service.

    Backups are staged in `scratch_folder` before they are sent.
    """

    name = "etcdserverpb.Maintenance"

    def __init__(self, core: Core, calls: Calls, scratch_folder: str) -> None:
        self._core, self._calls, self._scratch_folder = core, calls, scratch_folder

    def methods(self) -> Mapping[str, Any]:
        unary = self._calls.unary
        return {
            "Alarm": unary(pb.AlarmRequest, self.alarm),
            "Status": unary(pb.Nothing, self.status),
            "Defragment": unary(pb.Nothing, self.defragment),
            "Hash": unary(pb.Nothing, self.hash),
            "HashKV": unary(pb.HashKVRequest, self.hash_kv),
            "MoveLeader": unary(pb.MoveLeaderRequest, self.move_leader),
            "Snapshot": self._calls.server_stream(pb.Nothing, self.snapshot),
        }

    async def alarm(self, request: Any, asker: Asker) -> Any:
        """List, activate or deactivate alarms.

        When listing, the alarm type NONE selects all types.
        """
        raised = [tuple(fields) for fields in await self._core.query(asker, Kind.ALARMS)]
        if request.action == pb.AlarmRequest.GET:
            wanted = (ALARMS.get(request.alarm), *(ALARMS.values() if not request.alarm else ()))
            return self._alarms(alarm for alarm in raised if alarm[1] in wanted)
        if request.alarm not in ALARMS:
            raise InvalidRequest("unknown alarm type")
        changed = request.memberID, ALARMS[request.alarm]
        activate = request.action == pb.AlarmRequest.ACTIVATE
        if not activate and changed not in raised:
            return self._alarms(())
        await self._core.command(asker, Kind.ALARM, "raise" if activate else "clear", *changed)
        return self._alarms([changed])

    def _alarms(self, alarms: Any) -> Any:
        return pb.AlarmResponse(
            alarms=[
                pb.AlarmMember(memberID=member_id, alarm=ALARM_NUMBERS[kind])
                for member_id, kind in alarms
            ],
        )

    async def status(self, request: Any, asker: Asker) -> Any:
        await self._core.local.query(asker.wrap([Kind.AUTH_STATE, "users", ""]))  # Needs root.
        status = await self._core.status()
        return pb.StatusResponse(
            header=self._core.header(status.revision),
            version=LATEST_VERSION,
            dbSize=status.db_size_bytes,
            dbSizeInUse=status.db_size_bytes,
            leader=status.leader_id,
            raftIndex=status.raft_index,
            raftTerm=status.term,
            raftAppliedIndex=status.applied_index,
            errors=[] if status.leader else ["etcdserver: no leader"],
        )

    async def defragment(self, request: Any, asker: Asker) -> Any:
        await self._core.check_administrator(asker)
        _logger.info("ignoring a defragment request: compaction already frees all space")
        return pb.HeaderOnly()

    async def hash(self, request: Any, asker: Asker) -> Any:
        await self._core.check_administrator(asker)
        hashed = await self._core.local.hash_kv()
        # An empty store has the hash 0, which etcd's clients take for a missing field.
        return pb.HashResponse(header=self._core.header(hashed.revision), hash=hashed.hash or 1)

    async def hash_kv(self, request: Any, asker: Asker) -> Any:
        await self._core.check_administrator(asker)
        hashed = await self._core.local.hash_kv(request.revision)
        if 0 < request.revision <= hashed.compact_revision:
            raise Compacted(hashed.compact_revision)
        return pb.HashKVResponse(
            header=self._core.header(hashed.revision),
            hash=hashed.hash,
            compact_revision=hashed.compact_revision or NEVER_COMPACTED,
        )

    async def move_leader(self, request: Any, asker: Asker) -> Any:
        await self._core.check_administrator(asker)
        try:
            await self._core.store.move_leader(request.targetID)
        except MemberNotFound as error:
            raise BadTransferee("no voting member has this ID") from error
        return pb.HeaderOnly(header=self._core.header())

    async def snapshot(self, request: Any, asker: Asker) -> AsyncIterator[Any]:
        """Stream a database in etcd's format, followed by its SHA-256.

        The database is first written to an unnamed file, because its first page refers to later
        pages.
        """
        await self._core.check_administrator(asker)
        async with self._core.store.member(self._core.local.endpoint, PIECE_S) as member:
            has_leader = bool((await member.status()).leader_id)
            pieces = member.export() if has_leader else survivors.export_member(member)
            with self._scratch() as file:
                remaining = await write(file, pieces) + hashlib.sha256().digest_size
                digest = hashlib.sha256()
                for blob in parts(file, remaining - digest.digest_size):
                    digest.update(blob)
                    remaining -= len(blob)
                    yield self._piece(blob, remaining)
        yield self._piece(digest.digest(), 0)

    def _piece(self, blob: bytes, remaining: int) -> Any:
        header = self._core.header()
        return pb.SnapshotResponse(header=header, remaining_bytes=remaining, blob=blob)

    @contextlib.contextmanager
    def _scratch(self) -> Iterator[File]:
        disk, number = self._core.seams.disk, self._core.seams.randomness.getrandbits(64)
        path = f"{self._scratch_folder}/store-snapshot-{number:x}"
        try:
            file = disk.open(path, create=True)
            try:
                disk.remove(path)
                yield file
            finally:
                file.close()
        except OSError as error:
            raise Unavailable(f"failed to write a backup in {self._scratch_folder}") from error
