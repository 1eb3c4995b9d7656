"""Deletes finished Jobs after `spec.ttlSecondsAfterFinished`."""

from __future__ import annotations

from collections.abc import Sequence

from cluster.controllers.framework import Controller, Result, Watch
from cluster.controllers.removal import log_deletion
from cluster.controllers.workloads.job_view import is_finished
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError


class TtlAfterFinishedController(Controller):
    name = "ttl-after-finished"
    account = "ttl-after-finished-controller"

    def watches(self) -> Sequence[Watch]:
        return [Watch("jobs.batch")]

    async def reconcile(self, key: str) -> Result | None:
        job = self.informers.of("jobs.batch").get(key)
        left_s = None if job is None else remaining_s(job, self.clock.wall())
        if job is None or left_s is None:
            return None
        if left_s > 0:
            return Result(left_s)
        await self._delete(job)
        return None

    async def _delete(self, job: Object) -> None:
        """Delete a Job after reading it again, because its TTL may have been extended."""
        metadata = job["metadata"]
        name, namespace = metadata["name"], metadata["namespace"]
        try:
            fresh = await self.client.get("jobs.batch", name, namespace)
            left_s = remaining_s(fresh, self.clock.wall())
            if left_s is None or left_s > 0:
                return
            await self.client.delete(
                "jobs.batch", name, namespace, uid=metadata["uid"], propagation="Foreground"
            )
            log_deletion("jobs.batch", meta.key(job), "its ttlSecondsAfterFinished has passed")
        except ApiError as error:
            if error.code not in (404, 409):
                raise


def remaining_s(job: Object, now_s: float) -> float | None:
    """Return the time until a Job expires, or None if it is unfinished or has no TTL."""
    ttl = job["spec"].get("ttlSecondsAfterFinished")
    if ttl is None or not is_finished(job) or job["metadata"].get("deletionTimestamp"):
        return None
    kind = "Complete" if meta.condition_is(job, "Complete") else "Failed"
    ended = (meta.condition(job, kind) or {})["lastTransitionTime"]
    return meta.parse_time(ended) + float(ttl) - now_s
