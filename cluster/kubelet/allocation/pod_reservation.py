"""Reserves one pod's resources in Ray, and reports failures as events."""

from __future__ import annotations

from collections.abc import Callable

from cluster.kubelet.allocation import node_gpus, ray_resources
from cluster.kubelet.allocation.reservations import HostFull, NotReserved
from cluster.kubelet.node import Node
from cluster.kubelet.pods.admission import Refusal
from cluster.machinery import loans
from cluster.machinery.meta import Object

RETRY_S = 1.0
_MOVE_AFTER_S = 30.0
"""How long a pod waits on a full host before it fails, so that its controller can replace it."""


class PodReservation:
    """One pod's resource reservation in Ray.

    If the node does not share resources with Ray, all methods do nothing.
    """

    def __init__(
        self,
        node: Node,
        uid: str,
        warn: Callable[[str, str], None],
        end: Callable[[str, str, float], None],
    ) -> None:
        self._node, self._uid, self._warn, self._end = node, uid, warn, end
        self._problem = ""
        self._waiting_since_s = 0.0
        self.defers_resize = False

    async def before_start(self, pod: Object) -> str:
        """Reserve the pod's requested resources in Ray before its containers start.

        Returns "" on success, or a message that explains why the containers must wait.
        """
        error = await self._reserve(pod)
        problem = f"Failed to reserve resources in Ray: {error}" if error else ""
        now_s = self._node.seams.clock.now()
        if problem and problem != self._problem:
            self._warn("FailedReservation", problem)
        if not self._problem:
            self._waiting_since_s = now_s
        self._problem = problem
        is_stuck = isinstance(error, HostFull) and now_s - self._waiting_since_s > _MOVE_AFTER_S
        if is_stuck and ray_resources.is_replaced_elsewhere(pod):
            self._end("OutOfRayResources", problem, 0.0)
        return problem

    async def resize_refusal(self, pod: Object) -> Refusal | None:
        """Reserve the additional resources for a resize, provided that they fit on the node.

        Return a reason and message if Ray cannot grant them, which defers the resize.
        """
        error = None if self._node.refusal(pod) else await self._reserve(pod)
        self.defers_resize = error is not None
        return ("Deferred", f"Failed to reserve resources in Ray: {error}") if error else None

    async def _reserve(self, pod: Object) -> NotReserved | None:
        try:
            if self._node.reservations is not None:
                if loan := loans.of(pod):
                    await self._node.reservations.borrow(self._uid, loan)
                await self._node.reservations.reserve(
                    self._uid, node_gpus.requests(self._node, pod)
                )
        except NotReserved as error:
            return error
        return None

    def shrink(self, requests: ray_resources.Amounts) -> None:
        if self._node.reservations is not None:
            self._node.reservations.shrink(self._uid, requests)

    def release(self) -> None:
        if self._node.reservations is not None:
            self._node.reservations.release(self._uid)
