"""The ReplicaSet and ReplicationController controllers, which maintain a number of pods."""

from __future__ import annotations

import copy
import logging
from collections.abc import Sequence
from typing import ClassVar

from cluster.controllers import pods
from cluster.controllers.framework import Context, Controller, Result, Watch, then_write_status
from cluster.controllers.workloads import adoption
from cluster.controllers.workloads.pod_control import BURST, PodControl, pod_of, when_available
from cluster.machinery import meta
from cluster.machinery.meta import Object

log = logging.getLogger(__name__)


class ReplicaSetController(Controller):
    name = "replicaset"
    account = "replicaset-controller"
    workers = 8
    resource: ClassVar[str] = "replicasets.apps"
    kind: ClassVar[tuple[str, str]] = ("apps/v1", "ReplicaSet")

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._sets = self.informers.indexed(self.resource, "controller", adoption.indexer)
        self._control = PodControl(self, self._sets, *self.kind)

    def watches(self) -> Sequence[Watch]:
        return [Watch(self.resource), Watch("pods", self._control.keys_of_pod)]

    async def reconcile(self, key: str) -> Result | None:
        owner = self._sets.get(key)
        if owner is None:
            self._control.expected.forget(key)
            return None
        ready_to_act = self._control.expected.satisfied(key)
        mine = await self._claim(owner)
        active = [pod for pod in mine if pods.is_active(pod)]
        async with then_write_status(lambda error: self._write_status(owner, mine, error)):
            if ready_to_act and not pods.is_deleting(owner):
                await self._manage(key, owner, active)
            else:
                log.debug("not scaling %s: it is terminating, or the cache lacks its writes", key)
        return when_available(owner, active, self.clock.wall())

    async def _claim(self, owner: Object) -> list[Object]:
        found = self._control.candidates(owner)
        return await self._control.claim(owner, [p for p in found if not pods.is_terminated(p)])

    async def _manage(self, key: str, owner: Object, active: Sequence[Object]) -> None:
        missing = int(owner["spec"].get("replicas", 1)) - len(active)
        if missing > 0:
            prefix = f"{owner['metadata']['name']}-"
            log.info("creating pods for %s %s: it lacks %d replicas", self.name, key, missing)
            names = self._control.names(prefix, min(missing, BURST))
            await self._control.create(key, owner, [pod_of(owner, name) for name in names])
        elif missing < 0:
            related, now_s = self._related(owner), self.clock.wall()
            count, min_ready_s = min(-missing, BURST), pods.min_ready_s(owner)
            chosen = pods.to_delete(active, related, count, now_s, min_ready_s)
            reason = f"it has {len(active)} pods for {len(active) + missing} replicas"
            await self._control.delete(key, owner, chosen, reason)

    def _related(self, owner: Object) -> list[Object]:
        """Return the active pods of all ReplicaSets with the same owner, usually a Deployment."""
        reference = meta.controller_of(owner)
        family = self._sets.by_index("controller", reference["uid"]) if reference else []
        return [
            pod
            for member in family
            for pod in self._control.pods.by_index("controller", member["metadata"]["uid"])
            if pods.is_active(pod)
        ]

    async def _write_status(
        self, owner: Object, mine: Sequence[Object], failure: Exception | None
    ) -> None:
        status = status_of(owner, mine, failure, self.clock.wall())
        if status == (owner.get("status") or {}):
            return
        new = copy.copy(owner) | {"status": status}
        await self.client.update(self.resource, new, subresource="status")


class ReplicationController(ReplicaSetController):
    name = "replicationcontroller"
    account = "replication-controller"
    resource = "replicationcontrollers"
    kind = ("v1", "ReplicationController")


def status_of(
    owner: Object, mine: Sequence[Object], failure: Exception | None, now_s: float
) -> Object:
    """Compute the status like upstream's calculateStatus.

    Zero counters are omitted as in Go, except terminatingReplicas, which only ReplicaSets have.
    """
    active = [pod for pod in mine if pods.is_active(pod)]
    spec = owner["spec"]
    wanted_labels = ((spec.get("template") or {}).get("metadata") or {}).get("labels") or {}
    min_ready_s = pods.min_ready_s(owner)
    counts = {
        "fullyLabeledReplicas": sum(_has_labels(pod, wanted_labels) for pod in active),
        "readyReplicas": sum(map(pods.is_ready, active)),
        "availableReplicas": sum(pods.is_available(p, min_ready_s, now_s) for p in active),
    }
    status: Object = {"replicas": len(active)}
    status |= {name: count for name, count in counts.items() if count}
    if owner["kind"] == "ReplicaSet":
        status["terminatingReplicas"] = sum(map(pods.is_terminating, mine))
    status["observedGeneration"] = owner["metadata"].get("generation", 0)
    if conditions := _conditions(owner, len(active), failure, now_s):
        status["conditions"] = conditions
    return status


def _has_labels(pod: Object, wanted: dict[str, str]) -> bool:
    return wanted.items() <= (pod["metadata"].get("labels") or {}).items()


def _conditions(owner: Object, count: int, failure: Exception | None, now_s: float) -> list[Object]:
    old = (owner.get("status") or {}).get("conditions") or []
    others = [condition for condition in old if condition["type"] != "ReplicaFailure"]
    if failure is None:
        return others
    present = next((c for c in old if c["type"] == "ReplicaFailure"), None)
    if present is not None:
        return [*others, present]
    missing = int(owner["spec"].get("replicas", 1)) - count
    return [
        *others,
        {
            "type": "ReplicaFailure",
            "status": "True",
            "lastTransitionTime": meta.format_time(now_s),
            "reason": "FailedCreate" if missing > 0 else "FailedDelete",
            "message": str(failure),
        },
    ]
