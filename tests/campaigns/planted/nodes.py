"""Bugs in node components: kubelets and cluster DNS."""

from __future__ import annotations

import asyncio
from dataclasses import replace as changed
from signal import SIGKILL
from typing import Any

from dnslib import RCODE

from campaigns.patching import Patch, replace, several
from cluster.dns.server import UdpServer
from cluster.engine.cgroups.tree import Tree
from cluster.engine.runtime import ProcessRuntime
from cluster.kubelet.eviction.thresholds import Threshold
from cluster.kubelet.kubelet import Kubelet
from cluster.kubelet.probing import prober
from cluster.kubelet.probing.prober import ContainerProber

AT_ONCE = 5
PROBE_S = 0.2
SPARED_BYTES = 700 << 20


async def _end_all(runtime: Any) -> None:
    running = [found.container_id for found in runtime._known.values() if found.running]
    await asyncio.gather(*map(runtime.kill, running))


def _started_afresh(original: Any) -> Any:
    async def start(self: Any, on_change: Any) -> None:
        await original(self, on_change)
        await _end_all(self)

    return start


def _stopped_with_pods(original: Any) -> Any:
    async def stop(self: Any) -> None:
        await _end_all(self._runtime)
        await original(self)

    return stop


def _thought_alive(original: Any) -> Any:
    async def start(self: Any, on_change: Any) -> None:
        await original(self, on_change)
        for container_id, found in self._known.items():
            if found.signal == SIGKILL:
                self._known[container_id] = changed(found, running=True)

    return start


def _compared_with_the_start(original: Any) -> Any:
    """Measure pressure as the usage since the kubelet's first observation."""
    most: dict[str, int] = {}

    def is_met(self: Any, found: Any, *, before: bool) -> bool:
        at_first = most.setdefault(self.signal, found.available)
        used = self.signal == "memory.available" and at_first - found.available > SPARED_BYTES
        return used or bool(original(self, found, before=before))

    return is_met


def _killed_at_the_limit(original: Any) -> Any:
    def limit(self: Any, path: str, limits: Any) -> None:
        original(self, path, limits)
        usage = self.usage(path)
        if usage is not None and 0 < (limits.pids or 0) <= usage.processes:
            self.kill(path)

    return limit


def _kept_failures(original: Any) -> Any:
    async def answer(self: Any, data: bytes, addr: Any) -> None:
        kept = vars(self).setdefault("kept", {})
        reply = kept.get(data[2:]) or await self._responder.respond(data, tcp=False)
        if reply is not None:
            if reply[3] & 15 == RCODE.SERVFAIL:
                kept[data[2:]] = reply
            self._transport.sendto(data[:2] + reply[2:], addr)

    return answer


def _places_for_queries(original: Any) -> Any:
    """Release a query slot only when a response arrives."""

    async def answer(self: Any, data: bytes, addr: Any) -> None:
        self.open = vars(self).get("open", 0) + 1
        if self.open > AT_ONCE:
            return
        reply = await self._responder.respond(data, tcp=False)
        if reply is not None:
            self._transport.sendto(reply, addr)
            self.open -= 1

    return answer


def _unready_is_dead(original: Any) -> Any:
    def health(self: Any) -> Any:
        found = original.fget(self)
        self.was_ready = found.ready or vars(self).get("was_ready", False)
        return changed(found, live=found.ready or not self.was_ready)

    return property(health)


def _probes_in_a_hurry(original: Any) -> Any:
    return lambda probe: changed(original(probe), timeout_s=PROBE_S)


UNREADY = "a container that is no longer ready is started again"
HURRIED = "probes wait 0.2 s, and a container that is no longer ready is started again"

PLANTED: dict[str, Patch] = {
    "a kubelet that starts ends the pods that run": replace(
        ProcessRuntime, "start", _started_afresh
    ),
    "a kubelet that stops takes its pods with it": replace(Kubelet, "stop", _stopped_with_pods),
    "pods that died with their node count as running": replace(
        ProcessRuntime, "start", _thought_alive
    ),
    "a kubelet takes used memory for pressure": replace(
        Threshold, "is_met", _compared_with_the_start
    ),
    "pods end when they have all processes that they may have": replace(
        Tree, "limit", _killed_at_the_limit
    ),
    "the cluster's DNS keeps failures": replace(UdpServer, "_answer", _kept_failures),
    "the cluster's DNS forgets no query without an answer": replace(
        UdpServer, "_answer", _places_for_queries
    ),
    UNREADY: replace(ContainerProber, "health", _unready_is_dead),
    HURRIED: several(
        replace(ContainerProber, "health", _unready_is_dead),
        replace(prober.ProbeSettings, "of", _probes_in_a_hurry),
    ),
}

EXPERIMENTS = {
    "raylet-killed": "a kubelet that starts ends the pods that run",
    "node-killed": "a kubelet that starts ends the pods that run",
    "everything-killed": "a kubelet that starts ends the pods that run",
    "rolling-upgrade": "a kubelet that stops takes its pods with it",
    "node-powered-off": "pods that died with their node count as running",
    "memory-used": "a kubelet takes used memory for pressure",
    "node-out-of-pids": "pods end when they have all processes that they may have",
    "dns-failing": "the cluster's DNS keeps failures",
    "dns-silent": "the cluster's DNS forgets no query without an answer",
    "pods-cut-off": UNREADY,
    "pod-links-bad": HURRIED,
}
