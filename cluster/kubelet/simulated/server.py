"""One kubelet HTTPS server for many simulated nodes, which serves logs, exec and metrics."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial

from actors import prometheus
from actors.seams import Seams
from cluster.engine.interface.containers import Container
from cluster.kubelet.containers import logs
from cluster.kubelet.serving.server import KubeletServer, May
from cluster.kubelet.simulated import log_entries, metering
from cluster.kubelet.simulated.commands import SimulatedCommands
from cluster.kubelet.simulated.nodes import USAGE_OF_ALL, USAGE_OF_ONE
from cluster.kubelet.simulated.pods import NODES_PER_TURN, Pods
from cluster.kubelet.stats.pages import Page

PAUSE_S = 0.01
"""The pause between the steps of a scrape, which would otherwise occupy a core for seconds."""
_BEFORE, _AFTER = USAGE_OF_ONE.split("{node}")


class SimulatedServer(KubeletServer):
    """A kubelet server that reads no files and runs no commands."""

    def __init__(self, seams: Seams, pods: Pods, may: May) -> None:
        super().__init__(seams, pods, may, SimulatedCommands(pods, seams.clock))
        self._clock = seams.clock
        self._behaviour, self._usage, self._nodes = pods.behaviour, pods.usage, pods.node_names

    def page(self, path: str) -> Page | None:
        if path == USAGE_OF_ALL:
            return partial(self._usage_page, [*self._nodes()], names_nodes=True)
        name = path.removeprefix(_BEFORE).removesuffix(_AFTER)
        if path == USAGE_OF_ONE.format(node=name) and name in self._nodes():
            return partial(self._usage_page, [name], names_nodes=False)
        return super().page(path)

    async def _usage_page(self, names: Sequence[str], *, names_nodes: bool) -> tuple[bytes, str]:
        now_s = int(self._clock.wall() * 1000) / 1000  # The page has millisecond precision.
        page = metering.UsagePage(now_s, names_nodes=names_nodes)
        for count, name in enumerate(names, 1):
            if (used := self._usage(name, now_s)) is not None:
                page.add(used)
            if count % NODES_PER_TURN == 0:
                await self._clock.sleep(PAUSE_S)
        return page.body(), prometheus.CONTENT_TYPE

    def _printed(
        self, latest: Callable[[], Container], options: logs.LogOptions
    ) -> AsyncIterator[bytes]:
        lines = self._behaviour(latest().container_id).logs
        return log_entries.stream(lines, latest, options, self._clock)
