"""The interface of volume plugins: how one kind of volume is mounted on this node."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import Any, Protocol, runtime_checkable

from actors.backoff import exponential_s

Object = dict[str, Any]
Objects = Mapping[tuple[str, str], Object | None]


_RETRY_S, _RETRY_MAX_S = 0.5, 30.0


def retry_after_s(tries: int) -> float:
    """Soon at first: a volume is often just being attached, or its claim bound."""
    return exponential_s(tries, _RETRY_S, _RETRY_MAX_S)


class NotReady(Exception):
    """What the volume needs is not there yet: an event says so, and it is tried again."""


class NotExpanded(NotReady):
    """`is_final`: it surely did not grow. `is_infeasible`: nor will it, to this size."""

    def __init__(self, text: str, *, is_final: bool, is_infeasible: bool) -> None:
        super().__init__(text)
        self.is_final, self.is_infeasible = is_final, is_infeasible


class AttachLimitExceeded(NotReady):
    """The node cannot have the volume beside those that it has: the pod fails, and its controller
    makes another, which the scheduler may place elsewhere."""


@dataclass(frozen=True)
class VolumeSpec:
    """One volume of one pod. `volume` and `claim` are set if it belongs to a claim."""

    pod: Object
    name: str
    source: Object
    """The entry of the pod's spec.volumes, or the spec of the PersistentVolume."""
    folder: str
    """`DATA/pods/UID/volumes/KIND/NAME`: the plugin's own, for this pod."""
    objects: Objects = field(default_factory=dict)
    volume: Object | None = None
    claim: Object | None = None
    read_only: bool = False

    @property
    def block(self) -> bool:
        return self.source.get("volumeMode") == "Block"

    @property
    def identity(self) -> str:
        """Names what several pods of the node may share."""
        uid = self.pod["metadata"]["uid"]
        return self.volume["metadata"]["name"] if self.volume else f"{uid}/{self.name}"


@dataclass(frozen=True)
class MountedVolume:
    """A mounted volume. Its record is written to disk before anything is mounted.

    `path` is what containers get: a folder, or a block device. `details` are the plugin's own.
    """

    plugin: str
    pod_uid: str
    name: str
    identity: str
    path: str
    read_only: bool = False
    claim: str = ""
    """The key of its claim; "" for other volumes."""
    in_use: str = ""
    """As node.status.volumesInUse has it; "" for what is never attached."""
    block: bool = False
    """`path` is a device, not a folder."""
    details: Mapping[str, Any] = field(default_factory=dict)
    inside: Mapping[str, str] = field(default_factory=dict)
    """Folders that containers find in this one, by name: where they are on the machine."""

    @property
    def storage(self) -> str:
        """What is behind it: two PersistentVolumes may name the same volume of a driver."""
        handle = self.details.get("handle")
        return f"{self.details.get('driver', '')}^{handle}" if handle else self.identity

    def to_dict(self) -> dict[str, Any]:
        return {**asdict(self), "details": dict(self.details), "inside": dict(self.inside)}


@runtime_checkable
class Remote(Protocol):
    """A plugin whose volumes may stop answering: asked before each start of a container."""

    async def check(self, placed: MountedVolume) -> None:
        """Raises OSError."""
        ...


@runtime_checkable
class Renewed(Protocol):
    """A plugin some of whose volumes are made again from time to time, under running pods."""

    def is_renewed(self, placed: MountedVolume) -> bool: ...

    async def renew(self, wanted: VolumeSpec, placed: MountedVolume) -> None:
        """Raises NotReady, OSError; the volume then stays as it is."""
        ...


class Plugin(Protocol):
    """All methods may be repeated: each brings about what is still missing."""

    name: str

    def owns(self, wanted: VolumeSpec) -> bool:
        """Whether fsGroup may own its files."""
        ...

    def supports(self, wanted: VolumeSpec) -> bool: ...

    def plan(self, wanted: VolumeSpec) -> MountedVolume:
        """Where it will stand; nothing is made yet. Raises ConfigError."""
        ...

    async def set_up(self, wanted: VolumeSpec, placed: MountedVolume) -> None:
        """Raises ConfigError, NotReady, OSError."""
        ...

    async def tear_down(self, placed: MountedVolume, last: bool) -> None:
        """`last`: its storage stands nowhere else on this node. Works from the record alone."""
        ...

    async def expand(self, wanted: VolumeSpec, placed: MountedVolume) -> int | None:
        """Grow the file system to the volume's capacity; its size in bytes, or None if
        that is as large as the volume says (a folder has no size).

        Raises NotExpanded, OSError."""
        ...
