"""The scripted scheduler and kubelets of a scenario, which act only when a step asks them to."""

from __future__ import annotations

import asyncio
import itertools
from typing import TYPE_CHECKING

from fuzz.controllers import view

from cluster.client import pods as pod_requests
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

if TYPE_CHECKING:
    from fuzz.controllers.stage import Stage

AGE_S = 7200
"""The times in a pod's status are this old, so that no back-off or warm-up is still running."""
_LEASES = "kube-node-lease"
GRACE_S, HEARTBEAT_S = 50.0, 15.0
EVICTION_S, COLLECTION_S = 20.0, 45.0
_LOSS = "lose a node"


def has_loss(transcript: list[str]) -> bool:
    return any(_LOSS in step for step in transcript)


class Nodes:
    def __init__(self, stage: Stage) -> None:
        self._stage, self._client = stage, stage.client
        self._serials, self._numbers = itertools.count(1), itertools.count()
        self.alive: list[str] = []

    async def add(self, **labels: str) -> None:
        stage, number = self._stage, next(self._numbers)
        name = stage.scoped(f"n{number}")
        labels |= {
            "topology.kubernetes.io/region": stage.namespace,
            "topology.kubernetes.io/zone": f"z{number}",
        }
        annotations = {"volumes.kubernetes.io/controller-managed-attach-detach": "true"}
        metadata = {"labels": labels, "annotations": annotations}
        status = {"conditions": [{"type": "Ready", "status": "True"}]}
        await stage.create("nodes", name, {}, metadata=metadata, status=status)
        owner = meta.owner_reference(await self._client.get("nodes", name))
        lease = {
            "metadata": {"name": name, "ownerReferences": [owner]},
            "spec": {"renewTime": "2020-01-01T00:00:00.000000Z"},
        }
        await self._client.create("leases", lease, _LEASES)
        self.alive.append(name)

    async def heartbeat(self) -> None:
        now = meta.format_micro_time(self._client.seams.clock.wall())
        for name in list(self.alive):
            await self._client.patch("leases", name, {"spec": {"renewTime": now}}, _LEASES)

    async def report(self, name: str, condition: Object) -> None:
        patch = {"status": {"conditions": [condition]}}
        await self._client.patch("nodes", name, patch, kind="strategic", subresource="status")

    def choose(self) -> str:
        """Choose a node that is in the same state on both control planes."""
        pods = self._stage.objects("pods")
        nodes = [node for node in self._stage.objects("nodes") if meta.name(node) in self.alive]
        nodes.sort(key=lambda node: (view.node_text(node, pods), meta.name(node)))
        return meta.name(self._stage.pick(*nodes))

    async def change(self, name: str, **patch: Object) -> None:
        await self._stage.send(
            f"patch a node {view.text(patch)}", self._client.patch("nodes", name, patch)
        )

    async def lose(self, name: str) -> None:
        """Stop a node's heartbeats, and wait for its evictions."""
        for pod in self.running():
            if pod["spec"]["nodeName"] == name:
                await self._skip_job_back_off(pod)
        self.alive.remove(name)
        self._stage.log(_LOSS)
        await self._settle_after(GRACE_S + EVICTION_S)

    async def remove(self, name: str) -> None:
        await self._stage.send("delete the lost node", self._client.delete("nodes", name))
        await self._settle_after(COLLECTION_S)

    async def recover(self, name: str) -> None:
        self.alive.append(name)
        await self.heartbeat()
        await self.report(name, {"type": "Ready", "status": "True"})
        self._stage.log("recover the lost node")
        await self._settle_after(EVICTION_S)

    async def retire(self, name: str) -> None:
        taints = (await self._client.get("nodes", name))["spec"].get("taints", [])
        taints.append({"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"})
        request = self._client.patch("nodes", name, {"spec": {"taints": taints}})
        await self._stage.send("mark the lost node out of service", request)
        await self._stage.settle(COLLECTION_S)

    def running(self) -> list[Object]:
        return [
            pod
            for pod in self._pods()
            if pod["status"]["phase"] == "Running" and not view.is_deleting(pod)
        ]

    async def tick(self) -> None:
        """Finish the deletions in one step, and start the pending pods in the next."""
        stopping = [p for p in self._pods() if p["metadata"].get("deletionGracePeriodSeconds")]
        for pod in stopping:
            if meta.finalizers(pod) and pod["status"]["phase"] == "Running":
                await self.set_status(pod, exit_code=143)
            await pod_requests.remove_now(self._client, pod)
        if stopping:
            self._stage.log("stop pods")
        await self._stage.settle()
        await self.start_pods()
        await self._stage.settle()

    async def start_pods(self) -> None:
        """Bind and run the pending pods. The image `bad` never becomes ready."""
        pending = [
            p for p in self._pods() if "nodeName" not in p["spec"] and not view.is_deleting(p)
        ]
        # All pods are bound first, so that the first ready pod cannot cause a random deletion.
        serials = [await self._bind(pod) for pod in pending]
        for index, (pod, serial) in enumerate(zip(pending, serials, strict=True)):
            # Ready pods of one revision make a rollout delete the pods of another that are not
            # ready yet. The pause lets the controllers win this race every time.
            if index and view.image(pod) != view.image(pending[index - 1]):
                await asyncio.sleep(self._stage.reaction_s)
            await self.set_status(pod, ready=view.image(pod) != "bad", serial=serial)
        if pending:
            self._stage.log("start pods")

    async def set_status(
        self,
        pod: Object,
        *,
        ready: bool = False,
        exit_code: int | None = None,
        serial: int = 0,
        restarts: int = 0,
    ) -> None:
        serial = serial or int(view.annotation(pod, view.SERIAL) or 1)
        since = self._stage.time_ago(AGE_S - serial)
        phase, state = "Running", {"running": {"startedAt": since}}
        if exit_code is not None:
            phase = "Failed" if exit_code else "Succeeded"
            state = {"terminated": {"exitCode": exit_code, "finishedAt": since}}
        container = {"name": "c", "ready": ready, "restartCount": restarts, "state": state}
        status = {
            "phase": phase,
            "podIP": f"10.8.0.{serial}",
            "podIPs": [{"ip": f"10.8.0.{serial}"}],
            "startTime": self._stage.time_ago(2 * AGE_S),
            "conditions": [{"type": "Ready", "status": str(ready), "lastTransitionTime": since}],
            "containerStatuses": [container | {"image": view.image(pod), "imageID": ""}],
        }
        try:
            await pod_requests.patch_status(self._client, pod, status)
        except ApiError as error:
            if error.code != 404:
                raise

    async def delete_pod(self, pod: Object, grace_s: int | None = None) -> None:
        await self._skip_job_back_off(pod)
        await self._client.delete(
            "pods", meta.name(pod), meta.namespace(pod), grace_period_s=grace_s
        )

    async def _settle_after(self, timers_s: float) -> None:
        await asyncio.sleep(timers_s)
        # Upstream does not recount a DaemonSet's nodes until the set or one of its pods changes.
        touch = {"metadata": {"labels": {"step": str(len(self._stage.transcript))}}}
        for each in self._stage.objects("daemonsets"):
            await self._client.patch("daemonsets", meta.name(each), touch, meta.namespace(each))
        await self._stage.settle()

    async def _skip_job_back_off(self, pod: Object) -> None:
        """Backdate the failure of a Job's pod, whose back-off could last for minutes."""
        if "job-name" in pod["metadata"].get("labels", {}):
            await self.set_status(pod, ready=False)

    def _pods(self) -> list[Object]:
        """Return the pods that are not on a lost node, in the same order on both control planes."""
        pods = self._stage.objects("pods")
        nodes = {meta.name(n): view.node_text(n, pods) for n in self._stage.objects("nodes")}
        reachable = [pod for pod in pods if view.target_node(pod) in ("", *self.alive)]
        return sorted(
            reachable, key=lambda p: (view.pod_text(p), nodes.get(view.target_node(p), ""))
        )

    async def _bind(self, pod: Object) -> int:
        metadata, serial, node = {"name": meta.name(pod)}, 0, view.target_node(pod)
        if not node:
            serial = next(self._serials)
            node = self.alive[serial % len(self.alive)]
            metadata["annotations"] = {view.SERIAL: str(serial)}
        binding = {
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": metadata,
            "target": {"name": node},
        }
        await self._client.create(
            "pods", binding, meta.namespace(pod), subresource="binding", name=meta.name(pod)
        )
        return serial
