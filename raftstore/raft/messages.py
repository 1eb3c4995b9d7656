"""The messages between members, which are sent as msgpack maps with exactly these keys.

Members of different versions exchange them during an upgrade, so a key must never change. A member
ignores a message whose type it does not know.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, TypedDict

from raftstore.raft.consensus import Entry


class PreVoteRequest(TypedDict):
    type: Literal["pre_vote"]
    term: int
    """The term in which the sender would campaign."""
    last_term: int
    last_index: int


class PreVoteReply(TypedDict):
    type: Literal["pre_vote_reply"]
    term: int
    """The term of the request."""
    granted: bool
    current: int
    """The sender's own term."""


class VoteRequest(TypedDict):
    type: Literal["vote"]
    term: int
    by_transfer: bool
    """Whether the leader asked for this election, which overrides leader stickiness."""
    last_term: int
    last_index: int


class VoteReply(TypedDict):
    type: Literal["vote_reply"]
    term: int
    granted: bool


class TimeoutNow(TypedDict):
    type: Literal["timeout_now"]
    term: int


class AppendRequest(TypedDict):
    type: Literal["append"]
    term: int
    previous_index: int
    previous_term: int
    entries: Sequence[Entry]
    commit: int


class AppendReply(TypedDict):
    type: Literal["append_reply"]
    term: int
    accepted: bool
    previous: int
    """The `previous_index` of the request."""
    match: int
    """The last matching index or, after a rejection, the `previous_index` to retry with."""


class ReadRequest(TypedDict):
    type: Literal["read"]
    term: int
    round: int


class ReadReply(TypedDict):
    type: Literal["read_reply"]
    term: int
    round: int


class SnapshotChunk(TypedDict):
    type: Literal["snapshot"]
    term: int
    position: Sequence[int]
    """The term and the index of the snapshot's last entry."""
    offset: int
    data: bytes
    size: int
    """The size of the whole snapshot in bytes."""


class SnapshotReply(TypedDict):
    type: Literal["snapshot_reply"]
    term: int
    index: int
    received: int
    """The offset at which the transfer continues."""
    installed: bool


class StateHash(TypedDict):
    type: Literal["state_hash"]
    term: int
    version: int
    index: int
    """The log index of the checkpoint: see `raftstore.hash_check`."""
    hash: int


Message = (
    PreVoteRequest
    | PreVoteReply
    | VoteRequest
    | VoteReply
    | TimeoutNow
    | AppendRequest
    | AppendReply
    | ReadRequest
    | ReadReply
    | SnapshotChunk
    | SnapshotReply
    | StateHash
)
