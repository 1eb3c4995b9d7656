"""The kill campaign: long-running pods, pod churn, and the checks on both."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field

from campaigns.kubelets.held import Held, held
from campaigns.kubelets.process import KubeletProcess
from cluster.client import Client
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

PATIENCE_S = 180.0
PAUSE_MAX_S = 0.4
POLL_S = 0.05
CHURN_KEPT = 2


@dataclass
class Outcome:
    """The campaign's result. `back_s` holds the times from each restart until a new pod is
    Running.
    """

    kills: int = 0
    pods: int = 0
    violations: list[str] = field(default_factory=list)
    back_s: list[float] = field(default_factory=list)

    def told(self) -> Object:
        ordered = sorted(self.back_s) or [0.0]
        return {
            "kills": self.kills,
            "pods_that_stayed": self.pods,
            "violations": self.violations[:10],
            "new_pod_running_s": {
                "median": round(ordered[len(ordered) // 2], 2),
                "longest": round(ordered[-1], 2),
            },
        }


async def until(check: Callable[[], Awaitable[bool]]) -> None:
    """Wait until `check` is true. Raises TimeoutError after 3 minutes."""
    async with asyncio.timeout(PATIENCE_S):
        while True:
            if await check():
                return
            await asyncio.sleep(POLL_S)


class Kills:
    """Runs the campaign in an existing namespace. Any wait raises TimeoutError after 3 minutes."""

    def __init__(
        self,
        client: Client,
        namespace: str,
        node: str,
        kubelet: KubeletProcess,
        rng: random.Random,
        image: str = "any",
    ) -> None:
        self._client, self._namespace, self._node = client, namespace, node
        self._data_dir, self._kubelet = kubelet.data_dir, kubelet
        self._rng, self._image = rng, image
        self._churn: list[str] = []
        self.outcome = Outcome()

    async def run(self, times: int, pods: int) -> Outcome:
        before = held(self._data_dir)
        stays = [f"stays-{number}" for number in range(pods)]
        for name in stays:
            await self._create(name)
        first = [await self._running(name) for name in stays]
        processes = held(self._data_dir).since(before).processes
        for number in range(times):
            await self._kill_once(number)
        self.outcome.kills, self.outcome.pods = times, pods
        for name, was in zip(stays, first, strict=True):
            self._compare(name, was, await self._running(name))
        gone = processes - held(self._data_dir).processes
        if gone:
            self.outcome.violations.append(f"processes of pods that stayed are gone: {gone}")
        await self._end([*stays, *self._churn])
        await self._nothing_left(before)
        return self.outcome

    async def _kill_once(self, number: int) -> None:
        """Kill the kubelet at a random time after creating one pod and deleting another."""
        name = f"comes-{number}"
        await self._create(name)
        if len(self._churn) >= CHURN_KEPT:
            await self._delete(self._churn.pop(0))
        self._churn.append(name)
        await asyncio.sleep(self._rng.uniform(0, PAUSE_MAX_S))
        await asyncio.to_thread(self._kubelet.kill)
        await asyncio.sleep(self._rng.uniform(0, PAUSE_MAX_S))
        begun_s = time.perf_counter()
        self._kubelet.start()
        await self._running(name)
        self.outcome.back_s.append(time.perf_counter() - begun_s)

    def _compare(self, name: str, was: Object, now: Object) -> None:
        for key in ("containerID", "restartCount"):
            if was[key] != now[key]:
                self.outcome.violations.append(f"{name}: {key} was {was[key]}, is {now[key]}")

    async def _end(self, names: Sequence[str]) -> None:
        for name in names:
            await self._delete(name)

        async def gone() -> bool:
            return not (await self._client.list("pods", self._namespace))["items"]

        await until(gone)

    async def _nothing_left(self, before: Held) -> None:
        """Check for leaks, allowing probe helpers a moment to exit."""
        left = before

        async def nothing() -> bool:
            nonlocal left
            left = held(self._data_dir).since(before)
            return not left

        try:
            await until(nothing)
        except TimeoutError:
            self.outcome.violations.append(f"left behind: {left}")

    async def _running(self, name: str) -> Object:
        """Wait until the pod's container is running and ready, and return its status."""
        statuses: list[Object] = []

        async def ready() -> bool:
            nonlocal statuses
            pod = await self._client.get("pods", name, self._namespace)
            statuses = pod["status"].get("containerStatuses") or []
            return bool(statuses and statuses[0]["ready"])

        await until(ready)
        return statuses[0]

    async def _delete(self, name: str) -> None:
        try:
            await self._client.delete("pods", name, self._namespace)
        except ApiError as error:
            if error.code != 404:
                raise

    async def _create(self, name: str) -> None:
        await self._client.create("pods", self._pod(name))

    def _pod(self, name: str) -> Object:
        """Build a pod with a volume, a probe and a child process, which a kubelet could lose track
        of.
        """
        container = {
            "name": "main",
            "image": self._image,
            "command": ["sh", "-c", "sleep 3600 & trap 'exit 0' TERM; wait"],
            "volumeMounts": [{"name": "scratch", "mountPath": "/scratch"}],
            "readinessProbe": {"exec": {"command": ["true"]}, "periodSeconds": 5},
        }
        spec = {
            "nodeName": self._node,
            "containers": [container],
            "volumes": [{"name": "scratch", "emptyDir": {}}],
            "terminationGracePeriodSeconds": 2,
            "automountServiceAccountToken": False,
        }
        metadata = {"name": name, "namespace": self._namespace}
        return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
