"""The load generators for a cluster that raykube does not manage. They run on Ray's hosts."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import cycle
from typing import TYPE_CHECKING, Any

from actors.placement import Machine
from actors.seams import system_seams
from cluster.client import ClientConfig
from cluster.lab.agent.open_loop import OpenLoop
from cluster.lab.stress.load import NAMESPACE
from cluster.lab.stress.remote_watchers import Watchers

if TYPE_CHECKING:
    from actors.hosts.ray_workers import Worker


class TrafficGenerator(OpenLoop):
    def call(self, request: str) -> Any:
        """Serve a request in the form that the agent in a pod gets."""
        verb, *arguments = request.split("/")
        return getattr(self, verb)(*map(int, arguments))


class WatchGenerator(Watchers):
    def __init__(self, config: ClientConfig, count: int) -> None:
        super().__init__()
        self._arguments = config, NAMESPACE, count

    async def call(self) -> int:
        """Start the watches if necessary, and return the number of bytes that they received."""
        return (self._session or self._watch(system_seams(), *self._arguments)).watched_bytes


def start(
    hosts: Sequence[Machine], kind: type, arguments: Sequence[tuple[object, int]]
) -> dict[str, Worker]:
    """Start a generator for each entry of `arguments`, on the hosts in turn."""
    from actors.hosts.ray_workers import Worker

    return {
        f"generator {number} on {host.address}": Worker(host, kind, *own)
        for number, (host, own) in enumerate(zip(cycle(hosts), arguments))
    }
