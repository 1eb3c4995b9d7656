"""The store's request and result types.

They are named tuples, which are cheap to create, immutable, and serializable without conversion.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from typing import Any, Literal, NamedTuple, Protocol

Target = Literal["version", "create", "mod", "value", "lease"]
CompareOp = Literal["=", "!=", "<", ">"]
SortTarget = Literal["key", "version", "create", "mod", "value"]
SortOrder = Literal["", "ascend", "descend"]
EventType = Literal["put", "delete"]
AlarmKind = Literal["nospace", "corrupt"]
PermissionKind = Literal["read", "write", "readwrite"]

ALL_FROM = b"\0"
"""As a `range_end`, this selects every key from `key` on."""

from_fields = tuple.__new__
"""Builds a named tuple from all of its fields, unchecked and twice as fast as its constructor."""


class KeyValue(NamedTuple):
    """One version of a key. `version` counts puts since creation; 0 marks a deletion."""

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int = 0


class Compare(NamedTuple):
    """A transaction condition that compares the `target` field of `key` with `value`.

    A missing key has a version, revisions and lease of 0. As in etcd, comparing the value of a
    missing key is false for every operator. With a `range_end`, the comparison must hold for every
    existing key in the range, and an empty range is treated like a missing key.
    """

    key: bytes
    target: Target
    op: CompareOp
    value: bytes | int
    range_end: bytes = b""


class Range(NamedTuple):
    """Reads the keys in `[key, range_end)`, or only `key` if `range_end` is empty.

    Revision 0 means the latest revision, and limit 0 means no limit. The keys are filtered by the
    revision bounds, then sorted, and then limited. As in etcd, the result's `count` is the number
    of keys in the whole range.
    """

    key: bytes
    range_end: bytes = b""
    revision: int = 0
    limit: int = 0
    keys_only: bool = False
    count_only: bool = False
    sort_target: SortTarget = "key"
    sort_order: SortOrder = ""
    min_mod_revision: int = 0
    max_mod_revision: int = 0
    min_create_revision: int = 0
    max_create_revision: int = 0


class Put(NamedTuple):
    """Writes a key. `ignore_value` and `ignore_lease` keep those parts of an existing key."""

    key: bytes
    value: bytes
    lease: int = 0
    prev_kv: bool = False
    ignore_value: bool = False
    ignore_lease: bool = False


class Delete(NamedTuple):
    key: bytes
    range_end: bytes = b""
    prev_kv: bool = False


class Txn(NamedTuple):
    """Executes `success` if every comparison holds, and `failure` otherwise, in one revision."""

    compare: Sequence[Compare]
    success: Sequence[Op]
    failure: Sequence[Op] = ()


Op = Range | Put | Delete | Txn


class RangeResult(NamedTuple):
    """The result of a Range.

    `revision` is the store's revision at the time of the read. `count` ignores the limit.
    """

    revision: int
    kvs: Sequence[KeyValue]
    more: bool
    count: int  # type: ignore[assignment]  # the usual name; tuple.count is not used


class PutResult(NamedTuple):
    revision: int
    prev_kv: KeyValue | None = None


class DeleteResult(NamedTuple):
    revision: int
    deleted: int
    prev_kvs: Sequence[KeyValue] = ()


class TxnResult(NamedTuple):
    """The result of a Txn. `responses` has one result for each executed operation, in order."""

    revision: int
    succeeded: bool
    responses: Sequence[Result]


Result = RangeResult | PutResult | DeleteResult | TxnResult


class Event(NamedTuple):
    """A change of one key. For a deletion, `kv` has only the key and the deletion's revision."""

    type: EventType
    kv: KeyValue
    prev_kv: KeyValue | None = None


class WatchBatch(NamedTuple):
    """A batch of watch events, which is complete up to and including `revision`.

    A batch without events is a progress notification.
    """

    revision: int
    events: Sequence[Event]


class Lease(NamedTuple):
    """A lease.

    `ttl_s` is the remaining time, or -1 if it has expired. `granted_s` is the initial TTL.
    """

    id: int
    ttl_s: int
    granted_s: int
    keys: Sequence[bytes] = ()


class MemberStatus(NamedTuple):
    """One member's status. The indexes refer to the Raft log, and the size is approximate."""

    name: str
    address: str
    leader: str
    term: int
    revision: int
    raft_index: int
    applied_index: int
    db_size_bytes: int
    healthy: bool
    member_id: int = 0
    leader_id: int = 0
    """0 if no leader is known."""


class Member(NamedTuple):
    """An entry in the store's member list. A member without a name has never started."""

    id: int
    name: str
    peer_addresses: Sequence[str]
    client_addresses: Sequence[str]
    learner: bool
    client_urls: Sequence[str] = ()
    """The URLs at which the member serves etcd's protocol, if any."""


class Members(NamedTuple):
    """The members of a store, ordered by id."""

    cluster_id: int
    members: Sequence[Member]


class AddedMember(NamedTuple):
    """The member that was just added, and the resulting list of members."""

    member: Member
    members: Members


class HashKv(NamedTuple):
    """The hash of one member's records up to `revision`.

    Members with the same records have equal hashes. Hashes are comparable only if they have the
    same `compact_revision`.
    """

    hash: int
    compact_revision: int
    revision: int


class Alarm(NamedTuple):
    """An alarm, which stays active until it is cleared.

    `nospace` rejects requests that grow the store, and `corrupt` rejects all requests.
    """

    member_id: int
    kind: AlarmKind


class Permission(NamedTuple):
    """A permission on `[key, range_end)`, or only on `key` if `range_end` is empty."""

    kind: PermissionKind
    key: bytes
    range_end: bytes = b""


class AuthStatus(NamedTuple):
    """The authentication status.

    `revision` increases with each change to users, roles or permissions.
    """

    enabled: bool
    revision: int


class Store(Protocol):
    """The store's interface, implemented by `StoreClient` and by `MemoryStore`."""

    async def execute(self, op: Op, *, serializable: bool = False) -> Any:
        """Execute any operation and return its result. The methods below are shortcuts."""
        ...

    async def range(
        self,
        key: bytes,
        range_end: bytes = b"",
        *,
        revision: int = 0,
        limit: int = 0,
        keys_only: bool = False,
        count_only: bool = False,
        serializable: bool = False,
    ) -> RangeResult:
        """Read keys linearizably. With `serializable`, any member may serve possibly stale data."""
        ...

    async def put(
        self, key: bytes, value: bytes, *, lease: int = 0, prev_kv: bool = False
    ) -> PutResult: ...

    async def delete(
        self, key: bytes, range_end: bytes = b"", *, prev_kv: bool = False
    ) -> DeleteResult: ...

    async def txn(
        self, compare: Sequence[Compare], success: Sequence[Op], failure: Sequence[Op] = ()
    ) -> TxnResult: ...

    async def compact(self, revision: int) -> None:
        """Discard the versions that were superseded up to `revision`."""
        ...

    def watch(
        self,
        key: bytes,
        range_end: bytes = b"",
        *,
        start_revision: int = 0,
        prev_kv: bool = False,
        filters: Sequence[EventType] = (),
    ) -> AsyncGenerator[WatchBatch, None]:
        """Yield the changes from `start_revision` (0 means now), each revision once and in
        order.

        Events whose type is in `filters` are omitted. The first batch may be empty, to confirm that
        the watch is established. Raises Compacted.
        """
        ...

    async def lease_grant(self, ttl_s: int, lease_id: int = 0) -> Lease: ...

    async def lease_revoke(self, lease_id: int) -> None: ...

    async def lease_keep_alive(self, lease_id: int) -> Lease: ...

    async def lease_time_to_live(self, lease_id: int) -> Lease: ...

    async def status(self) -> list[MemberStatus]: ...
