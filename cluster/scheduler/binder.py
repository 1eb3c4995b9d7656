"""Writes bindings, conditions and events, with bounded concurrency."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Any

from actors.seams import Seams
from cluster.client import Client, ClientError, EventRecorder, UnknownOutcome
from cluster.client.pods import patch_status
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

IDENTITY, SEEN = "scheduling.raykube.dev/scheduler", "scheduling.raykube.dev/seen"


class Session:
    """The identity that a scheduler attaches to its bindings during one leadership term."""

    def __init__(self, name: str) -> None:
        self._name, self._epoch = name, 0

    @property
    def identity(self) -> str:
        return f"{self._name}.{self._epoch}"

    def renew(self) -> None:
        """Switch to a new identity.

        Delayed bindings that were sent with the old identity are then treated as if they came from
        another scheduler.
        """
        self._epoch += 1


class Binder:
    """Binds pods to nodes. `bind` returns only when the outcome is known for certain.

    Each binding includes the scheduler's identity and the pods' resource version at which the node
    was chosen. raykube's API server rejects the binding if another scheduler has bound pods to the
    node since that version.
    """

    parallel = 64

    def __init__(
        self,
        client: Client,
        seams: Seams,
        events: EventRecorder,
        session: Session,
        seen: Callable[[str], str],
    ) -> None:
        """Create a binder.

        `seen` returns the version of the decision for a pod's UID. The current version would hide
        the pods that were bound while the binding waited for a plugin or a free slot.
        """
        self._session, self._seen = session, seen
        self._client = client
        self._seams = seams
        self._events = events
        self._slots = asyncio.Semaphore(self.parallel)

    async def bind(self, pod: Object, node: str) -> bool:
        """Bind a pod to a node, and return whether the pod is now bound there.

        Raises Overtaken if another scheduler used the node first, or ApiError for any other
        rejection.
        """
        async with self._slots:
            bound = await self._bind(pod, node)
        if bound:
            message = f"Successfully assigned {meta.key(pod)} to {node}"
            self._events.event(pod, "Normal", "Scheduled", message)
        return bound

    async def _bind(self, pod: Object, node: str) -> bool:
        metadata = pod["metadata"]
        writer = {IDENTITY: self._session.identity, SEEN: self._seen(metadata["uid"])}
        binding = {
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": {
                **{k: metadata[k] for k in ("name", "namespace", "uid")},
                "annotations": writer,
            },
            "target": {"apiVersion": "v1", "kind": "Node", "name": node},
        }
        try:
            await self._client.create(
                "pods",
                binding,
                metadata["namespace"],
                subresource="binding",
                name=metadata["name"],
            )
        except UnknownOutcome:
            self._session.renew()
            return await self._was_bound(pod, node)
        except ApiError as error:
            if error.code == 409 and error.status.get("details", {}).get("kind") == "nodes":
                raise Overtaken(error.message) from error
            raise
        return True

    async def find(self, pod: Object) -> Object | None:
        """Get the current pod, or None if it is gone. Raises ApiError or ClientError."""
        metadata = pod["metadata"]
        found = await self._client.find("pods", metadata["name"], metadata["namespace"])
        return found if found and found["metadata"]["uid"] == metadata["uid"] else None

    async def _was_bound(self, pod: Object, node: str) -> bool:
        """Poll the pod to learn whether a binding succeeded after its response was lost.

        The pod's resources stay reserved on the node in the meantime.
        """
        while True:
            with contextlib.suppress(ApiError, ClientError):
                found = await self.find(pod)
                return found is not None and found["spec"].get("nodeName") == node
            await self._seams.clock.sleep(0.5 + self._seams.randomness.random())

    async def report_failure(
        self, pod: Object, message: str, reason: str = "Unschedulable", nominated: str | None = None
    ) -> None:
        """Record a FailedScheduling event and set PodScheduled=False if it has changed.

        `nominated` is the node on which pods are being preempted, or "" to clear a nomination.
        """
        self._events.event(pod, "Warning", "FailedScheduling", message)
        status: Object = {}
        old = meta.condition(pod, "PodScheduled") or {}
        if (old.get("status"), old.get("reason"), old.get("message")) != ("False", reason, message):
            condition = self._condition("PodScheduled", "False", reason, message, old)
            status["conditions"] = [condition | meta.observed_generation(pod)]
        before = (pod.get("status") or {}).get("nominatedNodeName") or ""
        if nominated is not None and nominated != before:
            status["nominatedNodeName"] = nominated or None
        if status:
            await self.patch_status(pod, status)

    async def nominate(self, pod: Object, node: str | None) -> None:
        """Set or clear nominatedNodeName, which autoscalers read. Failures are ignored."""
        with contextlib.suppress(NotThere, ApiError, ClientError):
            await self.patch_status(pod, {"nominatedNodeName": node})

    async def evict(self, victim: Object, preemptor: Object, node: str, scheduler: str) -> None:
        """Mark a pod as disrupted and delete it, unless it is already gone."""
        message = f"{scheduler}: preempting to accommodate a higher priority pod"
        condition = self._condition(
            "DisruptionTarget", "True", "PreemptionByScheduler", message, {}
        )
        metadata = victim["metadata"]
        with contextlib.suppress(NotThere):
            condition |= meta.observed_generation(victim)
            await self.patch_status(victim, {"conditions": [condition]})
            async with self._slots:
                await _there(
                    self._client.delete(
                        "pods", metadata["name"], metadata["namespace"], uid=metadata["uid"]
                    )
                )
            uid = preemptor["metadata"]["uid"]
            text = f"Preempted by pod {uid} on node {node}"
            self._events.event(victim, "Normal", "Preempted", text)

    async def patch_status(self, pod: Object, status: Object) -> None:
        """Patch a pod's status. Raises NotThere, ApiError or ClientError."""
        async with self._slots:
            await _there(patch_status(self._client, pod, status))

    def _condition(
        self, type_: str, status: str, reason: str, message: str, old: Object
    ) -> dict[str, Any]:
        since = old.get("lastTransitionTime") if old.get("status") == status else None
        since = since or meta.format_time(self._seams.clock.wall())
        told = {"type": type_, "status": status, "reason": reason, "message": message}
        return told | {"lastTransitionTime": since}


class Overtaken(Exception):
    """The binding was rejected because another scheduler has bound pods to the node meanwhile."""


class NotThere(Exception):
    """The pod was deleted, or was replaced by another pod with the same name."""


async def _there(request: Awaitable[Any]) -> None:
    try:
        await request
    except ApiError as error:
        if error.code in (404, 409):
            raise NotThere from error
        raise
