"""The simulation's kubelet, which runs the real pod lifecycle on simulated containers.

Containers and their records survive a restart of the kubelet's process, but not of the host.
Annotations control a pod's behaviour: `sim/run-s` (the time until it exits), `sim/exit` (an exit
code or "flaky"), `sim/ready` ("never") and `sim/hang-s` (the time until the first attempt fails
its liveness probe, after which it exits with 0 on SIGTERM).
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any

from actors.seams import Seams
from actors.tasks import Tasks
from cluster.client import Client, ClientConfig, ClientError, Informer, WorkQueue
from cluster.client.pods import patch_status, remove_now
from cluster.kubelet.pods import pod_worker
from cluster.kubelet.simulated import adoption, lifecycle
from cluster.kubelet.simulated.behaviour import Behaviour, Exit, Span
from cluster.kubelet.simulated.lifecycle import PodLifecycle, Step
from cluster.lab.verify.pod_lifecycle import PodLifecycleCheck
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

START_S, READY_S, STOP_S = (0.2, 2.0), (0.1, 2.0), (0.1, 4.0)
HEARTBEAT_S = 2.0
WORKERS = 4
LEASES = "leases.coordination.k8s.io"


@dataclass
class Container:
    """The simulated containers of one pod on one host."""

    uid: str
    namespace: str
    name: str
    behaviour: Behaviour
    life: PodLifecycle
    unready_until_s: float = 0.0
    wake_at_s: float | None = None
    check: PodLifecycleCheck = field(default_factory=PodLifecycleCheck)

    @property
    def running(self) -> bool:
        return any(each.running for each in self.life.containers)


Containers = dict[str, Container]
Started = Callable[[str, Container], None]
"""Called with the host name when a container starts running."""


class Kubelet:
    """A simulated kubelet. `pace` scales all pod delays.

    Violations of the lifecycle's invariants are passed to the event loop's exception handler.
    """

    def __init__(
        self, node: str, containers: Containers, started: Started, pace: float = 1.0
    ) -> None:
        self._node, self._containers, self._started = node, containers, started
        self._pace = pace
        self._subnet = f"10.{sum(map(ord, node)) % 250}"

    async def start(self, seams: Seams, client: ClientConfig) -> None:
        self._clock, self._randomness = seams.clock, seams.randomness
        self._client = Client(client, seams, "kubelet")
        self._pods = Informer(
            self._client, "pods", field_selector=f"spec.nodeName={self._node}",
            indexers={"uid": lambda pod: [pod["metadata"]["uid"]]},
        )  # fmt: skip
        self._queue = WorkQueue(seams.clock, first_backoff_s=0.1, max_backoff_s=2.0)
        self._pods.subscribe(self._observe)
        self._tasks = Tasks(seams.clock)
        self._tasks.run("kubelet", self._run(), self._node)

    async def stop(self) -> None:
        """Stop as on a power failure, without reporting anything."""
        await self._tasks.stop()
        await self._pods.stop()
        await self._client.close()

    async def _run(self) -> None:
        await self._persist(self._register)
        self._pods.start()
        await self._pods.synced()
        for uid in list(self._containers):
            self._queue.add(uid)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._beat())
            for _ in range(WORKERS):
                group.create_task(self._work())

    def _observe(self, kind: str, old: Object | None, new: Object | None) -> None:
        self._queue.add((new or old or {})["metadata"]["uid"])

    async def _work(self) -> None:
        while True:
            uid = await self._queue.get()
            try:
                wait_s = await self._step(uid)
                self._queue.forget(uid)
                if wait_s is not None:
                    self._queue.add_after(uid, wait_s)
            except (ApiError, ClientError):
                self._queue.add_rate_limited(uid)
            finally:
                self._queue.done(uid)

    # ---- one pod

    async def _step(self, uid: str) -> float | None:
        """Update a pod's simulated container and report the pod's status.

        Returns when the pod must be synced again, or None if nothing is pending.
        """
        pod = next(iter(self._pods.by_index("uid", uid)), None)
        if pod is None:
            self._containers.pop(uid, None)
            return None
        if uid not in self._containers:
            self._containers[uid] = self._new(pod)
        step = self._advance(pod, self._containers[uid])
        if not pod_worker.is_terminal(pod) and not adoption.is_told(pod, step.life.status):
            await self._report(pod, step.life.status)
        if step.finished and pod["metadata"].get("deletionTimestamp"):
            await remove_now(self._client, pod)
        if step.wake_at_s is None:
            return None
        return max(0.0, step.wake_at_s - self._clock.wall()) + 0.001

    def _new(self, pod: Object) -> Container:
        """Accept a pod. If its status shows running containers, a power cut has stopped them."""
        metadata, now_s = pod["metadata"], self._clock.wall()
        life = adoption.adopted(pod, now_s)
        life = replace(
            life,
            pod_ip=f"{self._subnet}.0.{int(metadata['uid'][:2], 16)}",
            containers=tuple(each.as_lost(now_s) for each in life.containers),
            intent=life.intent.with_next_generation() if life.containers else life.intent,
            backoffs={},
        )
        behaviour = self._behaviour(metadata.get("annotations") or {})
        return Container(metadata["uid"], metadata["namespace"], metadata["name"], behaviour, life)

    def _behaviour(self, annotations: Object) -> Behaviour:
        start, ready, stop = (
            Span(least * self._pace, most * self._pace)
            for least, most in (START_S, READY_S, STOP_S)
        )
        if annotations.get("sim/ready") == "never":
            ready = Span(math.inf, math.inf)
        behaviour = Behaviour(start, ready, stop, seed=str(self._randomness.random()))
        if run_s := float(annotations.get("sim/run-s", 0)):
            code = annotations.get("sim/exit", "0")
            code = self._randomness.choice([0, 0, 1]) if code == "flaky" else int(code)
            behaviour = replace(behaviour, exit=Exit(Span(0.5 * run_s, 1.5 * run_s), code))
        if hang_s := float(annotations.get("sim/hang-s", 0)):
            behaviour = replace(behaviour, hang=Exit(Span(hang_s, hang_s), attempts=1))
        return behaviour

    def _advance(self, pod: Object, container: Container) -> Step:
        now_s, life, was_running = self._clock.wall(), container.life, container.running
        if (unready_s := container.unready_until_s - self._clock.now()) > 0:
            life = replace(life, unready_until_s=now_s + unready_s)
        step = lifecycle.advance(life, pod, container.behaviour, now_s, f"{self._subnet}.1.1")
        self._check(pod, container, step, now_s)
        container.life, container.wake_at_s = step.life, step.wake_at_s
        if container.running and not was_running:
            self._started(self._node, container)
        return step

    def _check(self, pod: Object, container: Container, step: Step, now_s: float) -> None:
        check, attempts = container.check, step.life.containers
        if container.wake_at_s is not None:
            check.excuse(max(0.0, now_s - container.wake_at_s))
        violations = [*check.check(pod | {"status": step.life.status}, attempts, step.hung, now_s)]
        if step.wake_at_s is None:
            violations += check.check_settled(pod, attempts)
        for text in violations:
            self._violated(pod, text)

    def _violated(self, pod: Object, text: str) -> None:
        error = AssertionError(f"pod {meta.key(pod)} {text}")
        context = {"message": "pod lifecycle", "exception": error, "handle": self._node}
        asyncio.get_running_loop().call_exception_handler(context)

    async def _report(self, pod: Object, status: Object) -> None:
        try:
            await patch_status(self._client, pod, status)
        except ApiError as error:
            # The pod was deleted, replaced or failed meanwhile, and the informer will report that.
            if error.code not in (404, 409, 422):
                raise

    # ---- the node

    async def _persist(self, work: Callable[[], Any]) -> None:
        while True:
            try:
                await work()
                return
            except (ApiError, ClientError):
                await self._clock.sleep(0.5)

    async def _register(self) -> None:
        allocatable = {"cpu": "16", "memory": "64Gi", "pods": "110"}
        node = {
            "apiVersion": "v1", "kind": "Node",
            "metadata": {
                "name": self._node, "labels": {"kubernetes.io/hostname": self._node},
            },
            "status": {"allocatable": allocatable, "capacity": allocatable},
        }  # fmt: skip
        with contextlib.suppress(ApiError):
            await self._client.create("nodes", node)
        await self._ready()

    async def _ready(self) -> None:
        now = meta.format_time(self._clock.wall())
        condition = {
            "type": "Ready", "status": "True", "lastHeartbeatTime": now,
            "lastTransitionTime": now, "reason": "KubeletReady",
        }  # fmt: skip
        patch = {"status": {"conditions": [condition]}}
        await self._client.patch("nodes", self._node, patch, kind="strategic", subresource="status")

    async def _beat(self) -> None:
        while True:
            with contextlib.suppress(ApiError, ClientError):
                await self._renew()
                node = await self._client.get("nodes", self._node)
                if not meta.condition_is(node, "Ready"):
                    await self._ready()
            await self._clock.sleep(HEARTBEAT_S)

    async def _renew(self) -> None:
        spec = {
            "holderIdentity": self._node, "leaseDurationSeconds": 40,
            "renewTime": meta.format_micro_time(self._clock.wall()),
        }  # fmt: skip
        lease = {
            "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
            "metadata": {"name": self._node, "namespace": "kube-node-lease"}, "spec": spec,
        }  # fmt: skip
        try:
            await self._client.patch(LEASES, self._node, {"spec": spec}, "kube-node-lease")
        except ApiError as error:
            if error.code != 404:
                raise
            await self._client.create(LEASES, lease)
