"""Scrapes resource usage from all kubelets, with bounded concurrency."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import ssl
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import islice

from actors.backoff import exponential_s
from actors.seams import Seams
from actors.tasks import Tasks
from cluster.client import Client
from cluster.client.errors import ClientError
from cluster.client.paths import resource_of
from cluster.client.reflector import Reflector
from cluster.client.timeouts import timeout
from cluster.client.transport import Request, Transport
from cluster.machinery import meta
from cluster.metrics import exposition
from cluster.metrics.samples import Samples, ScrapedPage

log = logging.getLogger(__name__)

PATH = "/metrics/resource"
PATH_ANNOTATION = "metrics.k8s.io/resource-metrics-path"
"""A Node annotation that overrides the path, as in metrics-server. "" disables scraping."""
SHARED_ANNOTATION = "metrics.raykube.dev/shared-path"
"""A Node annotation with a path that reports the usage of several nodes in one response. Each
sample has a `node` label.
"""
KUBELET_PORT = 10250
AT_ONCE = 32
TIMEOUT_S, TIMEOUT_PER_NODE_S = 10.0, 0.01
FIRST_S = 2.0
"""Delay before the second scrape. It is short because a rate needs two samples."""
BACKOFF_MAX_S = 300.0
MAX_BYTES = 64 << 20
LARGE_BYTES, SELDOM_ROUNDS = 1 << 20, 4
"""Scrape large responses (thousands of nodes) less often: skip one round per LARGE_BYTES."""
SAMPLES_PER_STEP, STEP_PAUSE_S = 1000, 0.02
"""A large response is parsed with pauses, which leave the CPU to the controllers and the API."""


@dataclass(frozen=True)
class _ScrapeTarget:
    """The metrics endpoint of a kubelet. Simulated nodes can share one endpoint."""

    host: str
    port: int
    path: str


@dataclass
class _Pause:
    """A target's back-off: its consecutive failures and the time of the next attempt."""

    failures: int = 0
    again_s: float = 0.0


class Scraper:
    """Watches the nodes, keeping only their addresses, and scrapes them."""

    def __init__(
        self,
        client: Client,
        seams: Seams,
        tls: ssl.SSLContext,
        samples: Samples,
        resolution_s: float,
    ) -> None:
        """Create the scraper. `tls` holds the client certificate for connecting to kubelets."""
        self._seams, self._tls, self._samples = seams, tls, samples
        self._resolution_s = resolution_s
        self._nodes: dict[str, _ScrapeTarget] = {}
        self._pauses: dict[_ScrapeTarget, _Pause] = {}
        self._new = asyncio.Event()
        self._slots = asyncio.Semaphore(AT_ONCE)
        self._tasks = Tasks(seams.clock)
        nodes = resource_of("nodes")
        self._reflector = Reflector(client, nodes, "", {}, self._replace, self._apply)
        self.rounds = 0

    @property
    def nodes(self) -> int:
        return len(self._nodes)

    def start(self) -> None:
        self._tasks.keep("nodes", self._reflector.run)
        self._tasks.keep("scraper", self._run)

    async def stop(self) -> None:
        await self._tasks.stop()

    # -- which nodes there are -----------------------------------------------------------------

    def _replace(self, objects: Sequence[meta.Object]) -> None:
        names = {meta.name(obj) for obj in objects}
        self._nodes = {name: node for name, node in self._nodes.items() if name in names}
        for obj in objects:
            self._put(obj)

    def _apply(self, kind: str, obj: meta.Object) -> None:
        if kind == "DELETED":
            self._nodes.pop(meta.name(obj), None)
        elif kind in ("ADDED", "MODIFIED"):
            self._put(obj)

    def _put(self, obj: meta.Object) -> None:
        name, place = meta.name(obj), _place(obj)
        if place is None:
            self._nodes.pop(name, None)
        elif self._nodes.get(name) != place:
            self._nodes[name] = place
            self._new.set()

    # -- asking --------------------------------------------------------------------------------

    async def _run(self) -> None:
        while True:
            self._new.clear()
            self._samples.keep(self._nodes)
            places: dict[_ScrapeTarget, list[str]] = {}
            for name, place in self._nodes.items():
                places.setdefault(place, []).append(name)
            self._pauses = {
                place: pause for place, pause in self._pauses.items() if place in places
            }
            await asyncio.gather(*(self._ask(place, names) for place, names in places.items()))
            self.rounds += bool(places)
            await self._pause()

    async def _pause(self) -> None:
        """Wait until the next scrape is due.

        The wait is shortened if a node has just been added.
        """
        soon = min(FIRST_S, self._resolution_s)
        if self.rounds < 2:
            await self._seams.clock.sleep(soon)
            return
        with contextlib.suppress(TimeoutError):
            async with timeout(self._seams.clock, self._resolution_s):
                await self._new.wait()
            await self._seams.clock.sleep(soon)

    async def _ask(self, place: _ScrapeTarget, names: Sequence[str]) -> None:
        now_s = self._seams.clock.now()
        pause = self._pauses.get(place, _Pause())
        if now_s < pause.again_s:
            return
        async with self._slots:
            try:
                text = await self._get(place, TIMEOUT_S + TIMEOUT_PER_NODE_S * len(names))
            except (ClientError, OSError, ssl.SSLError, _NoMetricsError) as error:
                failures = pause.failures + 1
                wait_s = exponential_s(failures + 1, self._resolution_s, BACKOFF_MAX_S)
                self._pauses[place] = _Pause(failures, now_s + wait_s)
                log.info("failed to scrape node %s: %s", ", ".join(names[:3]), error)
                return
        rounds = min(SELDOM_ROUNDS, len(text) // LARGE_BYTES)
        self._pauses[place] = _Pause(again_s=now_s + (rounds - 0.5) * self._resolution_s)
        page, samples = ScrapedPage(), exposition.parse(text)
        while step := list(islice(samples, SAMPLES_PER_STEP)):
            page.add(step)
            if len(step) == SAMPLES_PER_STEP:
                await self._seams.clock.sleep(STEP_PAUSE_S)
        for name in names:
            wall_s = self._seams.clock.wall()
            if (own := page.of(name, wall_s) or page.of("", wall_s)) is not None:
                self._samples.put(name, own)
            await asyncio.sleep(0)

    async def _get(self, place: _ScrapeTarget, timeout_s: float) -> str:
        url = f"https://{place.host}:{place.port}"
        transport = Transport((url,), self._seams, self._tls)
        try:
            answer = await transport.request(Request("GET", place.path, {}), timeout_s)
        finally:
            await transport.close()
        if answer.status != 200 or len(answer.body) > MAX_BYTES:
            raise _NoMetricsError(f"{answer.status} and {len(answer.body)} bytes at {place.path}")
        return answer.body.decode("utf-8", "replace")


class _NoMetricsError(Exception):
    """The response does not contain metrics."""


def _place(node: meta.Object) -> _ScrapeTarget | None:
    """Return the node's scrape target, or None if it is unknown or scraping is disabled."""
    annotations = node["metadata"].get("annotations") or {}
    path = annotations.get(SHARED_ANNOTATION) or annotations.get(PATH_ANNOTATION, PATH)
    status = node.get("status") or {}
    found = {a["type"]: a["address"] for a in reversed(status.get("addresses") or [])}
    host = found.get("InternalIP") or found.get("Hostname")
    endpoint = (status.get("daemonEndpoints") or {}).get("kubeletEndpoint") or {}
    if not host or not path:
        return None
    return _ScrapeTarget(str(host), int(endpoint.get("Port") or KUBELET_PORT), path)
