"""Checks that no feasible pod stays parked in a scheduler's queue.

Unrelated events would hide a wrong queueing hint, so the check makes one change at a time in a
quiet cluster. A new scheduling cycle, without a queue or cached results, decides what is feasible.
"""

from __future__ import annotations

import asyncio

from actors.seams.randomness import Randomness
from cluster.client import Client
from cluster.lab.verify.history import History
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.scheduler.columns import Columns
from cluster.scheduler.framework.cycle import Cycle
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.plugins.node_affinity import REQUIRED
from cluster.scheduler.plugins.profiles import default_profile

CHANGES, PENDING_PODS = 50, 4
RETRY_TIMEOUT_S = 30.0
"""Longer than the longest back-off, and much shorter than the periodic retry of parked pods."""
_POLL_S = 0.5
_APPS = ("web", "db")


def feasible_pending_pods(history: History) -> list[str]:
    columns, pending = Columns(), []
    for node in history.kinds("Node"):
        columns.put_node(node)
    for pod in map(PodInfo.of, history.kinds("Pod")):
        if node_name := pod.spec.get("nodeName"):
            columns.put_pod(node_name, pod)
        elif not pod.terminating:
            pending.append(pod)
    cycle = Cycle(columns, default_profile())
    return [pod.name for pod in pending if cycle.feasible(pod)[0].any()]


class ParkingCheck:
    def __init__(self, client: Client, randomness: Randomness, history: History) -> None:
        self._client, self._random, self._history = client, randomness, history

    async def run(self) -> list[str]:
        """Replace all pods by pods with placement rules, and return the first violations."""
        for pod in self._pods(bound=False) + self._pods(bound=True):
            await self._delete(pod)
        for node in self._history.kinds("Node"):
            await self._relabel(node, "zone", self._random.choice("ab"))
        for number in range(CHANGES):
            if len(self._pods(bound=False)) < PENDING_PODS:
                await self._client.create("pods", self._new_pod(f"constrained-{number}"))
                await asyncio.sleep(_POLL_S)
            change = await self._change()
            for _ in range(int(RETRY_TIMEOUT_S / _POLL_S)):
                await asyncio.sleep(_POLL_S)
                if not (parked := feasible_pending_pods(self._history)):
                    break
            else:
                return [f"{pod} is feasible but stays parked after {change}" for pod in parked]
        return []

    def _pods(self, *, bound: bool) -> list[Object]:
        return [p for p in self._history.kinds("Pod") if bool(p["spec"].get("nodeName")) == bound]

    async def _change(self) -> str:
        node = self._random.choice(self._history.kinds("Node"))
        pods, draw = self._pods(bound=True), self._random.random()
        if draw < 0.5 or not pods:
            return await self._relabel(
                node, "zone", self._random.choice(("a", "b", "c", None, None))
            )
        if draw < 0.75:
            return await self._relabel(
                self._random.choice(pods), "app", self._random.choice((*_APPS, None))
            )
        return await self._delete(self._random.choice(self._history.kinds("Pod")))

    async def _relabel(self, obj: Object, key: str, value: str | None) -> str:
        resource, patch = f"{obj['kind'].lower()}s", {"metadata": {"labels": {key: value}}}
        await self._client.patch(resource, meta.name(obj), patch, meta.namespace(obj))
        return f"setting {key}={value} on {meta.name(obj)}"

    async def _delete(self, pod: Object) -> str:
        await self._client.delete("pods", meta.name(pod), "default", grace_period_s=0)
        return f"deleting {meta.name(pod)}"

    def _new_pod(self, name: str) -> Object:
        labels = {"app": self._random.choice(_APPS)}
        term = {"topologyKey": "zone", "labelSelector": {"matchLabels": labels}}
        spread = term | {
            "maxSkew": 1,
            "whenUnsatisfiable": "DoNotSchedule",
            "nodeAffinityPolicy": "Ignore",
        }
        rules: list[Object] = [
            {"topologySpreadConstraints": [spread]},
            {"affinity": {"podAffinity": {REQUIRED: [term]}}},
            {"affinity": {"podAntiAffinity": {REQUIRED: [term]}}},
        ]
        spec = {
            "containers": [{"name": "c", "image": "i"}],
            "tolerations": [{"operator": "Exists"}],
            "nodeSelector": {"zone": self._random.choice("ab")},
            **self._random.choice(rules),
        }
        metadata = {"name": name, "namespace": "default", "labels": labels}
        return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
