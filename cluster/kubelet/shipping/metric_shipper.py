"""Collects metrics periodically, and posts each measurement until the collector accepts it.

Unsent measurements are buffered in memory. When the buffer is full, the oldest are dropped and a
warning is logged.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any

from actors.seams import Seams
from actors.tasks import Tasks
from cluster.kubelet.shipping import metrics
from cluster.kubelet.shipping.posting import PostRejected, Sender, Target, repeat
from cluster.kubelet.stats import exposition
from cluster.kubelet.stats.snapshot import Snapshot

log = logging.getLogger(__name__)

WAITING_BYTES_MAX = 16 << 20
PERIOD_S = 15.0


def target(config: Mapping[str, Any]) -> Target:
    """Parse the `ship_metrics` setting. Raises ValueError."""
    return Target.of_config(config, "ship_metrics", metrics.FORMATS, PERIOD_S)


class MetricShipper:
    def __init__(
        self,
        seams: Seams,
        target: Target,
        node: str,
        measured: Callable[[], Awaitable[Snapshot]],
        waiting_bytes_max: int = WAITING_BYTES_MAX,
    ) -> None:
        self._clock, self._period_s, self._node = seams.clock, target.period_s, node
        self._sender, self._format = Sender(seams.network, target), metrics.FORMATS[target.form]
        self._measured, self._bytes_max = measured, waiting_bytes_max
        self._waiting: deque[bytes] = deque()
        self._more = asyncio.Event()
        self._tasks = Tasks(seams.clock)

    def start(self) -> None:
        self._tasks.keep("metrics", self._measure_always)
        sending = partial(repeat, self._clock, self.ship, self._period_s)
        self._tasks.keep("metric shipping", sending)

    async def stop(self) -> None:
        await self._tasks.stop()

    async def _measure_always(self) -> None:
        while True:
            try:
                await self.measure()
            except Exception:  # Errors differ by runtime. The next period retries.
                log.warning("failed to measure the node's usage", exc_info=True)
            await self._clock.sleep(self._period_s)

    async def measure(self) -> None:
        """Take one measurement and add it to the buffer."""
        now = await self._measured()
        self._waiting.append(self._format.encode(exposition.shipped(now), now.at_s, self._node))
        lost = 0
        while len(self._waiting) > 1 and sum(map(len, self._waiting)) > self._bytes_max:
            self._waiting.popleft()
            lost += 1
        if lost:
            log.warning("dropped %d measurements that could not be sent in time", lost)
        self._more.set()

    async def ship(self) -> bool:
        """Send the oldest buffered measurement, waiting for one if the buffer is empty.

        Raises OSError or TimeoutError.
        """
        await self._more.wait()
        body = self._waiting[0]
        try:
            await self._sender.post(body, self._format.headers)
        except PostRejected as error:
            if not error.is_final:
                raise
            log.warning("dropped a measurement that the collector rejected: %s", error)
        if self._waiting[0] is body:  # It may have been dropped in the meantime.
            self._waiting.popleft()
        if not self._waiting:
            self._more.clear()
        return True
