"""Watches the pods on simulated nodes, advances their lifecycles and reports their status."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field, replace

from actors.seams import Seams
from cluster.client import Client, EventRecorder, Informer, WorkQueue
from cluster.client.pods import is_gone, patch_status, remove_now
from cluster.client.sharing import share
from cluster.client.workers import Workers
from cluster.engine.interface.containers import Container
from cluster.kubelet.containers.backoff import Limits
from cluster.kubelet.pods import admission, pod_status, pod_worker
from cluster.kubelet.pods.admission import Refusal
from cluster.kubelet.simulated import adoption
from cluster.kubelet.simulated.account import Account
from cluster.kubelet.simulated.behaviour import Behaviour, Rule, StartError
from cluster.kubelet.simulated.lifecycle import PodLifecycle, advance
from cluster.kubelet.simulated.metering import NodeUsed, meters_of
from cluster.kubelet.simulated.parsing import BehaviourError, of_pod
from cluster.kubelet.simulated.understood import Node, understood
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

Rules = Callable[[], tuple[Rule, ...]]

CONCURRENT = 48
LIMIT = 1_000_000
NODES_PER_TURN = 10
"""Work on all nodes runs in short steps on the event loop. A thread would hold the GIL for seconds,
and the delayed heartbeats would then reach the API server all at once."""


@dataclass(slots=True)
class Record:
    """The fleet's state for one pod.

    `refusal` is the reason why admission rejected the pod. `told` is the last status that was
    written to the API, and `version` is the resource version that resulted from that write.
    """

    uid: str
    node: str
    life: PodLifecycle
    behaviour: Behaviour = field(default_factory=Behaviour)
    refusal: tuple[str, str] | None = None
    told: Object | None = None
    version: int = 0
    wake_at_s: float | None = None
    deleted: bool = False


class Pods:
    """Simulates the pods on all simulated nodes of this process.

    The `rules` callback returns the current rules that configure how pods behave.
    """

    def __init__(
        self, client: Client, seams: Seams, nodes: Informer, host_ip: str, rules: Rules
    ) -> None:
        self._client = client
        self._clock = seams.clock
        self._nodes = nodes
        self._host_ip = host_ip
        self._rules = rules
        self._limits = Limits()
        self._accounts: dict[str, Account] = {}
        self._records: dict[str, Record] = {}
        self._events = EventRecorder(client, seams, "kubelet", "simulated")
        self.informer = Informer(
            client,
            "pods",
            field_selector="spec.nodeName!=",
            indexers={"node": lambda pod: [_node_of(pod)]},
            compact=True,
        )
        self._queue = WorkQueue(seams.clock, first_backoff_s=0.1, max_backoff_s=10.0, limit=LIMIT)
        self._workers = Workers("pod", self._queue, self._reconcile, CONCURRENT)

    def __len__(self) -> int:
        return len(self._records)

    async def start(self) -> None:
        """Start simulating pods. Call this after the node and pod informers have synced.

        Pods that are already running keep their resources.
        """
        for node in self._nodes.list():
            self._accounts[node["metadata"]["name"]] = Account(node)
        self._nodes.subscribe(self._node_changed)
        self.informer.subscribe(self._pod_changed)
        for number, name in enumerate([*self._accounts], 1):
            self._hold_pods_of(name)
            if number % NODES_PER_TURN == 0:
                await asyncio.sleep(0)
        self._events.start()
        self._workers.start()

    async def stop(self) -> None:
        await self._workers.stop()
        await self._events.stop()
        await self.informer.stop()

    def look_again(self) -> None:
        """Re-evaluate all pods after the rules have changed."""
        for key in self._records:
            self._look_at(key)

    def _look_at(self, key: str) -> None:
        """Force a pod's re-evaluation, because something other than the pod has changed."""
        if (record := self._records.get(key)) is not None:
            record.version = 0
        self._queue.add(key)

    def pod_objects(self) -> list[Object]:
        found = (self.informer.get(key) for key in self._records)
        return [pod for pod in found if pod is not None]

    def container_attempts(self, namespace: str, pod: str, name: str) -> Sequence[Container] | None:
        """Return a container's runs, oldest first, or None if there is no such container."""
        key = f"{namespace}/{pod}"
        found, record = self.informer.get(key), self._records.get(key)
        if found is None or record is None:
            return None
        if name not in {container["name"] for container in pod_worker.all_containers(found)}:
            return None
        return [container for container in record.life.containers if container.name == name]

    def node_names(self) -> Collection[str]:
        return self._accounts.keys()

    def usage(self, node: str, now_s: float) -> NodeUsed | None:
        """Return the resource usage of a node and its containers.

        Return None if the node is unknown or powered off.
        """
        found, account = self._nodes.get(node), self._accounts.get(node)
        if found is None or account is None or not understood(found).own.powered:
            return None
        meters = [meter for own in account.meters.values() for meter in own]
        account.cpu_s += sum([meter.measure(now_s) for meter in meters])
        return NodeUsed(node, account.cpu_s, meters)

    def pod_address(self, namespace: str, pod: str) -> str:
        record = self._records.get(f"{namespace}/{pod}")
        return record.life.pod_ip if record is not None else ""

    def container(self, container_id: str) -> Container | None:
        """Return the container with this ID, or None."""
        every = (c for record in self._records.values() for c in record.life.containers)
        return next((c for c in every if c.container_id == container_id), None)

    def behaviour(self, container_id: str) -> Behaviour:
        """Return the behaviour of a container's pod."""
        for record in self._records.values():
            if any(c.container_id == container_id for c in record.life.containers):
                return record.behaviour
        return Behaviour()

    def _hold_pods_of(self, node: str) -> None:
        for pod in self.informer.by_index("node", node):
            self._hold(pod)

    def _hold(self, pod: Object) -> None:
        account = self._accounts.get(_node_of(pod))
        address = (pod.get("status") or {}).get("podIP")
        if account is None or not address:
            return
        account.keep_address(pod["metadata"]["uid"], address)
        if not pod_worker.is_terminal(pod):
            account.hold(pod)

    def _node_changed(self, kind: str, old: Object | None, new: Object | None) -> None:
        name = (new or old or {})["metadata"]["name"]
        if new is None:
            self._accounts.pop(name, None)
        elif name in self._accounts:
            self._accounts[name].update(new)
        else:
            self._accounts[name] = Account(new)
            self._hold_pods_of(name)
        if old is None or new is None or _annotations(old) != _annotations(new):
            for pod in self.informer.by_index("node", name):
                self._look_at(meta.key(pod))

    def _pod_changed(self, kind: str, old: Object | None, new: Object | None) -> None:
        pod = new or old or {}
        key = meta.key(pod)
        account = self._accounts.get(_node_of(pod))
        if new is None and account is not None and key not in self._records:
            account.release(pod["metadata"]["uid"])  # `_hold` may have counted the pod.
        if account is not None or key in self._records:
            self._queue.add(key)

    async def _reconcile(self, key: str) -> float | None:
        pod, record = self.informer.get(key), self._records.get(key)
        if record is not None and (pod is None or pod["metadata"]["uid"] != record.uid):
            self._forget(key, record)
            record = None
        found = self._nodes.get(_node_of(pod)) if pod is not None else None
        node = understood(found) if found is not None else None
        if pod is None or node is None or not node.own.powered:
            return None
        if record is None:
            record = self._records[key] = await self._take(pod)
        elif self._is_settled(pod, record):
            share(record.life.status, pod["status"])  # Keep one copy of the reported status.
            return self._wait_s(record)
        record.behaviour = self._behaviour(pod, node)
        return await self._go_on(pod, record)

    def _is_settled(self, pod: Object, record: Record) -> bool:
        """Whether a simulated pod needs no update now.

        This is true if the pod has not changed since its status was last written, and no simulated
        event, such as a container exit, is due.
        """
        is_own = pod["metadata"]["resourceVersion"] == str(record.version)
        return is_own and (record.wake_at_s is None or record.wake_at_s > self._clock.wall())

    def _wait_s(self, record: Record) -> float | None:
        at_s = record.wake_at_s
        return None if at_s is None else max(0.0, at_s - self._clock.wall())

    def _forget(self, key: str, record: Record) -> None:
        del self._records[key]
        if (account := self._accounts.get(record.node)) is not None:
            account.release(record.uid)

    async def _take(self, pod: Object) -> Record:
        """Start tracking a newly seen pod: restore its state from its status, and run admission."""
        uid, node = pod["metadata"]["uid"], _node_of(pod)
        account = self._accounts[node]
        record = Record(uid, node, adoption.adopted(pod, self._clock.wall()))
        if pod_worker.is_terminal(pod):
            return record
        record.refusal = await self._admit(account, pod)
        if record.refusal is not None:
            self._warn(pod, *record.refusal)
        elif not record.life.pod_ip:
            shared = pod["spec"].get("hostNetwork")
            address = self._host_ip if shared else account.address(uid)
            record.life = replace(record.life, pod_ip=address)
        return record

    async def _admit(self, account: Account, pod: Object) -> Refusal | None:
        """Run admission for a pod, and return the reason and message if it is rejected.

        After a node affinity mismatch, fetch the Node and try again, because its cached labels may
        be stale.
        """
        refusal = account.admit(pod)
        if refusal is not None and refusal[0] == admission.NODE_AFFINITY:
            account.update(await self._client.get("nodes", _node_of(pod)))
            refusal = account.admit(pod)
        return refusal

    def _behaviour(self, pod: Object, node: Node) -> Behaviour:
        """Return a pod's behaviour. An invalid annotation makes its containers fail to start."""
        try:
            return of_pod(pod, node.pods, self._rules())
        except BehaviourError as error:
            return Behaviour(fail_start=StartError("InvalidSimulation", str(error)))

    def _warn(self, pod: Object, reason: str, message: str) -> None:
        subject = {"kind": "Pod", "apiVersion": "v1"} | pod
        self._events.event(subject, "Warning", reason, message)

    async def _go_on(self, pod: Object, record: Record) -> float | None:
        deleting = pod["metadata"].get("deletionTimestamp") is not None
        now_s = self._clock.wall()
        if record.deleted:
            return None
        if record.refusal is not None and not deleting:
            if not pod_worker.is_terminal(pod):
                await self._tell(pod, record, pod_status.rejected(pod, *record.refusal, now_s))
            return None
        step = advance(record.life, pod, record.behaviour, now_s, self._host_ip, self._limits)
        record.life, record.wake_at_s = step.life, step.wake_at_s
        self._update_meters(pod, record)
        if step.finished:
            self._give_back(record)
            if deleting:
                await self._end(pod, record)
                return None
        await self._tell(pod, record, step.life.status)
        return self._wait_s(record)

    def _update_meters(self, pod: Object, record: Record) -> None:
        if (account := self._accounts.get(record.node)) is not None:
            usage, earlier = record.behaviour.usage, account.meters.get(record.uid, ())
            account.meters[record.uid] = meters_of(pod, record.life.containers, usage, earlier)

    def _give_back(self, record: Record) -> None:
        if (account := self._accounts.get(record.node)) is not None:
            account.give_back(record.uid)

    async def _end(self, pod: Object, record: Record) -> None:
        """Delete a stopped pod. If the pod has finalizers, write its final status first."""
        if pod["metadata"].get("finalizers"):
            await self._tell(pod, record, record.life.status)
        await remove_now(self._client, pod)
        record.deleted = True

    async def _tell(self, pod: Object, record: Record, status: Object) -> None:
        if status == record.told and int(pod["metadata"]["resourceVersion"]) < record.version:
            return
        if adoption.is_told(pod, status):  # Otherwise it is new or another client changed it.
            record.told = status
            return
        try:
            patched = await patch_status(self._client, pod, status)
        except ApiError as error:
            if error.code != 404 and not (error.code == 409 and await is_gone(self._client, pod)):
                raise
        else:
            seen = adoption.is_all_seen(pod, patched, status)
            record.version = int(patched["metadata"]["resourceVersion"]) if seen else 0
        record.told = status


def _node_of(pod: Object) -> str:
    return str((pod.get("spec") or {}).get("nodeName") or "")


def _annotations(obj: Object) -> Object:
    return obj["metadata"].get("annotations") or {}
