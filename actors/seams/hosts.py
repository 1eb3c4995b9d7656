"""The seam to the Ray cluster: its hosts, drain notices, demand and reservations.

`actors.hosts.ray_hosts` implements it with Ray. Every call raises HostUnavailable if Ray does not
respond, and may still have taken effect. Amounts use Ray's resource names and units.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NoReturn, Protocol, TypeVar

from actors.errors import HostUnavailable
from actors.placement import Machine

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)
Bundle = Mapping[str, float]
Shape = tuple[Bundle, Mapping[str, str]]
"""A bundle, and the labels that its host must have."""


@dataclass(frozen=True)
class Survey:
    """The state of Ray's hosts at one moment."""

    live: Sequence[Machine]
    deadlines: Mapping[str, float] = field(default_factory=dict)
    """The Unix time at which each draining host will be gone, by its node ID."""
    reclaimed: Collection[str] = frozenset()
    """The pins of the hosts that have left for good: drained hosts and spot hosts."""
    restart_notice_s: float = 0.0
    """How long `ray start --block` drains its host after SIGTERM."""

    @property
    def schedulable(self) -> list[Machine]:
        """Return the live hosts on which Ray starts tasks and actors."""
        return [host for host in self.live if host.node_id not in self.deadlines]

    @property
    def draining(self) -> list[Machine]:
        return [host for host in self.live if host.node_id in self.deadlines]


class Message(Protocol[T_co]):
    """A request to a supervisor. `actors.control.messages` defines them."""

    def encode(self) -> dict[str, Any]: ...

    def result(self, response: Any) -> T_co: ...


class Reserver(Protocol):
    """Reserves resources for one node, on the caller's host. Reservations outlive the caller."""

    async def host_id(self) -> str: ...

    async def total(self) -> Bundle: ...

    async def available(self) -> Bundle | None:
        """Return the host's free resources, or None if Ray does not report them."""
        ...

    async def groups(self) -> Mapping[str, Bundle]:
        """Return the node's reservations by ID, and remove any that are not on this host."""
        ...

    async def reserve(self, bundle: Bundle) -> str | None:
        """Reserve resources and return the reservation's ID, or None if they are not free."""
        ...

    async def release(self, group: str) -> None: ...

    async def gpu_of(self, group: str) -> str:
        """Return the ID of a reservation's GPU, as it appears in CUDA_VISIBLE_DEVICES."""
        ...


class Demand(Protocol):
    """A request to Ray's autoscaler for new hosts, which Ray drops when the caller exits."""

    async def set(self, shapes: Collection[Shape], present: Collection[str]) -> None:
        """Replace the request. The hosts whose node IDs are in `present` cannot satisfy it."""
        ...

    async def available(self) -> dict[str, Bundle]:
        """Return the free resources by node ID, including those that this request holds."""
        ...


class Hosts(Protocol):
    """The Ray cluster, as a component on one of its hosts sees it."""

    async def survey(self) -> Survey: ...

    async def has_head(self) -> bool:
        """Return whether Ray's head accepts connections. This call does not fail."""
        ...

    async def ask(self, machine: Machine, function: str, *arguments: Any) -> Any:
        """Call `module:function` on a host, and return its result or raise its exception."""
        ...

    async def has_supervisor(self, cluster: str) -> bool:
        """Return whether Ray has the supervisor's actor, which it restarts after a crash."""
        ...

    async def ask_supervisor(self, cluster: str, request: Message[T]) -> T:
        """Send a request to a cluster's supervisor. Raises ActorError."""
        ...

    def reserver(self, cluster: str, node: str) -> Reserver: ...

    async def release_all(self, cluster: str, node: str) -> None:
        """Remove a node's reservations on any host. Call this after its pods have stopped."""
        ...

    def demand(self) -> Demand: ...


class NoHosts:
    """The seam of a process that is not a Ray actor, in which every call fails."""

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):  # `copy` and `pickle` look for optional methods.
            raise AttributeError(name)
        return _refuse


def _refuse(*_arguments: Any) -> NoReturn:
    raise HostUnavailable("this component does not run on Ray")
