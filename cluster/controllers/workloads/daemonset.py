"""The DaemonSet controller. It creates one pod per eligible node, pinned by node affinity."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from actors.backoff import exponential_s
from cluster.controllers import pods
from cluster.controllers.framework import Context, Controller, Result, Watch, then_write_status
from cluster.controllers.workloads import adoption, revisions
from cluster.controllers.workloads import daemonset_decision as decision
from cluster.controllers.workloads.pod_control import (
    BURST,
    PodControl,
    pod_of,
    raise_first,
    when_available,
)
from cluster.machinery import meta
from cluster.machinery.meta import Object

DAEMONSETS = "daemonsets.apps"
BACKOFF_S = (1.0, 900.0)
"""The initial and maximum back-off before a failed pod is replaced."""


@dataclass
class _Failures:
    """The failed pods of one generation of a DaemonSet."""

    generation: int
    by_node: dict[str, tuple[int, float]] = field(default_factory=dict)
    """The number of failures, and the time at which the back-off expires."""


class DaemonSetController(Controller):
    name = "daemonset"
    account = "daemon-set-controller"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._sets = self.informers.of(DAEMONSETS)
        self._nodes = self.informers.of("nodes")
        self._control = PodControl(self, self._sets, "apps/v1", "DaemonSet")
        self._revisions = self.informers.indexed(revisions.RESOURCE, "controller", adoption.indexer)
        self._history = revisions.History(self.client)
        self._failures: dict[str, _Failures] = {}

    def watches(self) -> Sequence[Watch]:
        return [
            Watch(DAEMONSETS),
            Watch("nodes", lambda _: self._sets.keys()),
            Watch("pods", self._control.keys_of_pod),
            Watch(revisions.RESOURCE, adoption.owner_of("DaemonSet")),
        ]

    async def reconcile(self, key: str) -> Result | None:
        owner = self._sets.get(key)
        if owner is None:
            self._control.expected.forget(key)
            self._failures.pop(key, None)
            return None
        if pods.is_deleting(owner):
            return None
        # Check expectations before reading the pods, so that later events are not counted as seen.
        fresh = self._control.expected.satisfied(key)
        mine = await self._control.claim(owner, self._control.candidates(owner))
        history = await self._history.of(owner, adoption.candidates(self._revisions, owner))
        current = await self._history.current(owner, history)
        digest, by_node = revisions.digest_of(current), _by_node(mine)
        async with then_write_status(lambda _: self._write_status(owner, by_node, digest, fresh)):
            again = await self._manage(key, owner, by_node, digest) if fresh else None
        live = {(p["metadata"].get("labels") or {}).get(revisions.HASH) for p in mine} | {digest}
        named = {meta.name(r) for r in history if revisions.digest_of(r) in live}
        await self._history.truncate(owner, history, named)
        return again or when_available(owner, mine, self.clock.wall())

    async def _manage(
        self, key: str, owner: Object, by_node: Mapping[str, list[Object]], digest: str
    ) -> Result | None:
        nodes, now_s = self._nodes.list(), self.clock.wall()
        changes = decision.placement(owner, nodes, by_node, digest, now_s)
        changes.delete, again = self._not_too_often(key, owner, changes.delete)
        reason = "the pod has failed, is a duplicate, or does not belong on its node"
        if not changes.create and not changes.delete and decision.is_rolling(owner):
            reason = "a rolling update replaces the pod"
            changes = decision.update(owner, nodes, by_node, digest, now_s)
        new = [self._pod(owner, node, digest) for node in changes.create[:BURST]]
        deleting = self._control.delete(key, owner, changes.delete[:BURST], reason)
        creating = self._control.create(key, owner, new)
        raise_first(await asyncio.gather(deleting, creating, return_exceptions=True))
        return again

    def _pod(self, owner: Object, node: str, digest: str) -> Object:
        template = decision.template_for(owner, node, digest)
        return pod_of(owner, self._control.name(f"{owner['metadata']['name']}-"), template)

    def _not_too_often(
        self, key: str, owner: Object, chosen: Iterable[Object]
    ) -> tuple[list[Object], Result | None]:
        """Filter the pods to delete, so that failed pods are replaced with a per-node back-off."""
        due, waits = [], []
        for pod in chosen:
            phase, node = pods.phase(pod), decision.node_of(pod)
            if phase == "Failed" and (wait_s := self._back_off_s(key, owner, node)):
                waits.append(wait_s)
                continue
            due.append(pod)
            if pods.is_terminated(pod):
                kind = "Warning" if phase == "Failed" else "Normal"
                message = (
                    f"Found {phase.lower()} daemon pod {meta.key(pod)} on node {node}, "
                    "will try to delete it"
                )
                self.events.event(owner, kind, f"{phase}DaemonPod", message)
        return due, Result(min(waits)) if waits else None

    def _back_off_s(self, key: str, owner: Object, node: str) -> float:
        """Return a node's remaining back-off. If it is 0, start the next one.

        A new spec, or a long time without failures, resets the back-off.
        """
        generation, now_s = owner["metadata"].get("generation", 0), self.clock.now()
        failures = self._failures.get(key)
        if failures is None or failures.generation != generation:
            failures = self._failures[key] = _Failures(generation)
        count, until_s = failures.by_node.get(node, (0, 0.0))
        if until_s > now_s:
            return until_s - now_s
        count = 1 if now_s - until_s > 2 * BACKOFF_S[1] else count + 1
        failures.by_node[node] = count, now_s + exponential_s(count, *BACKOFF_S)
        return 0.0

    async def _write_status(
        self, owner: Object, by_node: Mapping[str, list[Object]], digest: str, has_acted: bool
    ) -> None:
        nodes, now_s = self._nodes.list(), self.clock.wall()
        old = owner.get("status") or {}
        status = decision.status_of(owner, nodes, by_node, digest, now_s)
        status |= {k: old[k] for k in ("conditions", "collisionCount") if k in old}
        if not has_acted:
            status["observedGeneration"] = old.get("observedGeneration", 0)
        if status != old:
            new = {**owner, "status": status}
            await self.client.update(DAEMONSETS, new, subresource="status")


def _by_node(mine: Iterable[Object]) -> dict[str, list[Object]]:
    found: dict[str, list[Object]] = {}
    for pod in mine:
        node = decision.node_of(pod)
        # A finished pod that only waits for its removal does not delay its replacement.
        if node and not (pods.is_terminated(pod) and pods.is_deleting(pod)):
            found.setdefault(node, []).append(pod)
    return found
