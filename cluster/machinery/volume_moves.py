"""The annotations with which a `local` volume moves to another node.

A client puts a `Request` on the PersistentVolume. The controller records the `Move` there too, and
derives from it the `Transfer` of both nodes. Their kubelets respond with a `Report`. One update of
the PersistentVolume commits the move: it changes the phase and the node affinity together.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, fields
from enum import StrEnum
from typing import TYPE_CHECKING, Any, TypeVar

from cluster.machinery import local_volumes
from cluster.machinery.meta import Object

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

REQUEST = "volumes.raykube.dev/move-request"
MOVE = "volumes.raykube.dev/move"
TRANSFERS = "volumes.raykube.dev/transfers"
REPORTS = "volumes.raykube.dev/transfer-reports"
"""Every kubelet that can move volumes writes this annotation, even without a transfer."""

Record = TypeVar("Record", bound="DataclassInstance")


@dataclass(frozen=True)
class Request:
    """Asks for a move. The controller removes it after one attempt, and a removal cancels."""

    reason: str = "requested"
    target: str = ""
    """The node to move to, or "" for any suitable node."""
    deletes_pods: bool = False
    """Whether to stop pods that no controller would recreate."""
    stop_by_s: float = 0.0
    """The Unix time from which pods are stopped whatever their budgets and owners, or 0."""
    deadline_s: float = 0.0
    """The Unix time at which the source is expected to vanish, or 0."""
    is_drain: bool = False
    """Whether the request is repeated after a failure, so that attempts must back off."""


class Phase(StrEnum):
    WAITING = "Waiting"
    """The move has not begun, usually because no node is suitable."""
    COPYING = "Copying"
    STOPPING = "Stopping"
    """No pod is scheduled. Once the source's pods have stopped, the target copies the rest."""
    MOVED = "Moved"
    FAILED = "Failed"


@dataclass(frozen=True)
class Move:
    """The current or last move of a volume. Nodes are named by their hostname label."""

    phase: Phase = Phase.WAITING
    id: str = ""
    """Shared by the volumes that move together."""
    number: int = 0
    """Counts the volume's moves, so that a kubelet can tell a stale record from a newer one."""
    source: str = ""
    target: str = ""
    group: tuple[str, ...] = ()
    """The sorted names of the volumes that move together, because pods use them together."""
    message: str = ""
    is_cancelled: bool = False
    """Whether the move has failed only because its request was withdrawn."""
    changed_s: float = 0.0
    """The Unix time of the last change of phase."""
    failed_targets: tuple[str, ...] = ()
    """The targets of the most recent attempts since the last success, oldest first."""
    stale_copies: Mapping[str, str] = field(default_factory=dict)
    """The nodes that must still delete a copy, with the ID of the move that left it."""

    @property
    def is_running(self) -> bool:
        return self.phase in (Phase.COPYING, Phase.STOPPING)


class Role(StrEnum):
    SEND = "send"
    RECEIVE = "receive"
    DISCARD = "discard"


@dataclass(frozen=True)
class Transfer:
    """What one node must do with one volume."""

    role: Role = Role.DISCARD
    id: str = ""
    number: int = 0
    peer: str = ""
    """The other node. For the sender, this is the name in the receiver's certificate."""
    address: str = ""
    """For the receiver: the host and port of the sender's kubelet, or "" if its Node is gone."""
    seals: bool = False
    """For the sender: whether to refuse new pods, once no pod uses the volume."""


class State(StrEnum):
    COPYING = "copying"
    CAUGHT_UP = "caught-up"
    """Further passes would not shorten the last one, so the pods can stop."""
    COMPLETE = "complete"
    """The copy is verified and durable, and the source is sealed."""
    FAILED = "failed"
    DISCARDED = "discarded"


@dataclass(frozen=True)
class Report:
    id: str = ""
    state: State = State.COPYING
    copied_bytes: int = 0
    total_bytes: int = 0
    error: str = ""


def request_of(volume: Object) -> Request | None:
    """Return a volume's request. Raises ValueError if the annotation is malformed."""
    text = _annotation(volume, REQUEST)
    if text is None:
        return None
    value = _parse(text)
    if unknown := sorted(value.keys() - {each.name for each in fields(Request)}):
        raise ValueError(f"unknown field {unknown[0]!r}")
    return _decode(Request(), value)


def has_request(volume: Object) -> bool:
    return _annotation(volume, REQUEST) is not None


def move_of(volume: Object) -> Move:
    """Return a volume's current or last move, or a blank record."""
    text = _annotation(volume, MOVE)
    if text is None:
        return Move()
    try:
        return _decode(Move(), _parse(text))
    except ValueError:
        return Move()  # With the number 0, a sealed source keeps refusing pods.


def target_of(volume: Object) -> str:
    """Return the node to which a volume is being copied, or ""."""
    move = move_of(volume)
    return move.target if move.is_running else ""


def is_unavailable(volume: Object) -> bool:
    """Return whether a move keeps new pods from using a volume."""
    return _annotation(volume, MOVE) is not None and move_of(volume).phase == Phase.STOPPING


def is_commit(new: Object, old: Object) -> bool:
    """Return whether an update is the one that may change a volume's node affinity."""
    before, after = move_of(old), move_of(new)
    return (
        local_volumes.is_local(old)
        and (before.phase, after.phase) == (Phase.STOPPING, Phase.MOVED)
        and new["spec"].get("nodeAffinity") == local_volumes.affinity_to(before.target)
    )


def can_transfer(node: Object) -> bool:
    return _annotation(node, REPORTS) is not None


def transfers_of(node: Object) -> dict[str, Transfer]:
    """Return a node's transfers by volume handle."""
    return _by_handle(Transfer(), _annotation(node, TRANSFERS))


def reports_of(node: Object) -> dict[str, Report]:
    """Return a node's reports by volume handle."""
    return _by_handle(Report(), _annotation(node, REPORTS))


def encode(record: Request | Move) -> str:
    return _dump(asdict(record))


def encode_all(records: Mapping[str, Transfer] | Mapping[str, Report]) -> str:
    return _dump({handle: asdict(record) for handle, record in records.items()})


def _dump(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"), sort_keys=True)


def _annotation(obj: Object, name: str) -> str | None:
    text: str | None = (obj.get("metadata", {}).get("annotations") or {}).get(name)
    return text


def _by_handle(blank: Record, text: str | None) -> dict[str, Record]:
    try:
        values = _parse(text or "{}")
        handles = filter(local_volumes.is_handle, values)
        return {handle: _decode(blank, values[handle]) for handle in handles}
    except ValueError:
        return {}  # Its owner sees the difference, and writes the annotation again.


def _parse(text: str) -> dict[str, Any]:
    try:
        value = json.loads(text)
    except (ValueError, RecursionError):
        value = None
    if not isinstance(value, dict):
        raise ValueError("expected a JSON object")
    return value


def _decode(blank: Record, value: Any) -> Record:
    """Build a record of the same class as `blank`. A newer release's fields are ignored."""
    if not isinstance(value, dict):
        raise ValueError("expected a JSON object")
    names = [each.name for each in fields(blank) if each.name in value]
    return type(blank)(**{n: _convert(n, value[n], getattr(blank, n)) for n in names})


def _convert(name: str, value: Any, default: Any) -> Any:
    kind = type(default)
    if isinstance(default, StrEnum) or (kind is float and type(value) is int):
        return kind(value)
    if kind is tuple and isinstance(value, list):
        value = tuple(value)
    if type(value) is not kind:
        raise ValueError(f"{name} has the wrong type")
    items = value.values() if kind is dict else value if kind is tuple else ()
    if not all(isinstance(item, str) for item in items):
        raise ValueError(f"{name} must contain strings")
    return value
