"""The binding cycle: reserve, permit, pre-bind, bind and post-bind, or unreserve on failure."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator

from cluster.client import ClientError
from cluster.machinery.status import ApiError
from cluster.scheduler.binder import Overtaken
from cluster.scheduler.cluster_state import ClusterState
from cluster.scheduler.extenders import Extender
from cluster.scheduler.framework.effects import Handle, Unbindable
from cluster.scheduler.framework.profile import Profile
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.queue.queue import QueuedPod

log = logging.getLogger(__name__)


class Binding:
    """The binding cycle of one pod.

    `reserve` runs synchronously right after the node is chosen. `finish` runs asynchronously and
    may be slow.
    """

    def __init__(
        self,
        handle: Handle,
        state: ClusterState,
        profile: Profile,
        waiting: QueuedPod,
        node: str,
        extender: Extender | None = None,
    ) -> None:
        """Prepare a binding. If `extender` is given, it binds the pod instead of the plugins."""
        self._extender = extender
        self.is_overtaken = False
        """Whether another scheduler used the node first, so that the pod is retried soon."""
        self._handle, self._state = handle, state
        self._profile, self._waiting, self._node = profile, waiting, node

    @property
    def _pod(self) -> PodInfo:
        return self._waiting.pod

    def reserve(self) -> str:
        """Add the pod to its node in the scheduler's cache, and run the Reserve plugins.

        Return an error message, or "" on success.
        """
        self._state.assume(self._pod, self._node)
        try:
            for plugin in self._profile.reserves:
                plugin.reserve(self._handle.columns, self._pod, self._node)
        except Unbindable as error:
            self._undo()
            return str(error)
        return ""

    async def finish(self) -> str:
        """Run the rest of the binding cycle.

        Return an error message, or "" if the pod was bound.
        """
        pod, node = self._pod, self._node
        is_told = any(p.waits(self._handle.columns, pod) for p in self._profile.pre_binds)
        reason = await self._finish(pod, node, is_told)
        if reason and is_told:
            await self._handle.binder.nominate(pod.pod, None)
        return reason

    async def _finish(self, pod: PodInfo, node: str, is_told: bool) -> str:
        try:
            if is_told or self._profile.permits:
                async with self._preemptible():
                    await (
                        self._prepare_and_tell(pod, node) if is_told else self._prepare(pod, node)
                    )
            else:
                await self._prepare(pod, node)
            done = await self._bind()
        except (Unbindable, Overtaken, ApiError, ClientError) as error:
            log.info("binding %s to %s failed: %s", pod.key, node, error)
            self.is_overtaken = isinstance(error, Overtaken)
            return self._undo(str(error))
        except BaseException:
            self._undo()
            raise
        if not done:
            return self._undo("the pod was deleted or bound to another node")
        self._state.queue.finish(self._waiting)
        for post_bind in self._profile.post_binds:
            post_bind.post_bind(self._handle, pod, node)
        return ""

    @contextlib.asynccontextmanager
    async def _preemptible(self) -> AsyncIterator[None]:
        """Let a preemptor interrupt the block, which requeues the pod instead of deleting it."""
        scope = asyncio.timeout(None)
        try:
            async with scope:
                self._state.preparing[self._pod.uid] = lambda: scope.reschedule(0)
                yield
        except TimeoutError:
            if not scope.expired():
                raise
        finally:
            self._state.preparing.pop(self._pod.uid, None)
        if scope.when() is not None:
            raise Unbindable("preempted by a pod with a higher priority")

    async def _prepare(self, pod: PodInfo, node: str) -> None:
        for permit in self._profile.permits:
            await permit.permit(self._handle, pod, node)
        for plugin in self._profile.pre_binds:
            await plugin.pre_bind(self._handle, pod, node)

    async def _prepare_and_tell(self, pod: PodInfo, node: str) -> None:
        """Run the Permit and PreBind plugins and set the pod's nominatedNodeName concurrently.

        If the plugins waited for the nomination, their reservations could become stale before they
        are written.
        """
        told = self._handle.binder.nominate(pod.pod, node)
        result, _ = await asyncio.gather(self._prepare(pod, node), told, return_exceptions=True)
        if result is not None:
            raise result

    async def _bind(self) -> bool:
        if self._extender is not None:
            await self._extender.bind(self._pod, self._node)
            return True
        for plugin in self._profile.binds:
            done = await plugin.bind(self._handle, self._pod, self._node)
            if done is not None:
                return done
        raise Unbindable("no plugin binds this pod")

    def _undo(self, reason: str = "") -> str:
        for plugin in reversed(self._profile.reserves):
            plugin.unreserve(self._handle.columns, self._pod, self._node)
        if self._state.forget(self._pod):
            self._state.queue.retry(self._waiting, soon=self.is_overtaken)
        else:
            reason = ""
        return reason
