"""The CronJob controller. Each Job is named after its scheduled time, so it is created once."""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from cluster.controllers.framework import Context, Controller, Result, Watch, then_write_status
from cluster.controllers.removal import log_deletion
from cluster.controllers.workloads import adoption
from cluster.controllers.workloads.job_view import is_finished
from cluster.machinery import cron, cron_times, meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

CRONJOBS, JOBS = "cronjobs.batch", "jobs.batch"
SCHEDULED = "batch.kubernetes.io/cronjob-scheduled-timestamp"
MAX_MISSED = 100
MARGIN_S = 0.1
"""Reconcile this long after the scheduled time, like upstream's nextScheduleDelta."""


class CronJobController(Controller):
    name = "cronjob"
    account = "cronjob-controller"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._cronjobs = self.informers.of(CRONJOBS)
        self._jobs = self.informers.indexed(JOBS, "controller", adoption.indexer)

    def watches(self) -> Sequence[Watch]:
        return [Watch(CRONJOBS), Watch(JOBS, adoption.owner_of("CronJob"))]

    async def reconcile(self, key: str) -> Result | None:
        cronjob = self._cronjobs.get(key)
        if cronjob is None:
            return None
        jobs = list(self._jobs.by_index("controller", cronjob["metadata"]["uid"]))
        status = copy.deepcopy(cronjob.get("status") or {})
        async with then_write_status(lambda _: self._write_status(cronjob, status)):
            await self._follow(cronjob, status, jobs)
            await self._clean(cronjob, jobs)  # This may free the quota that the next Job needs.
            return await self._run(cronjob, status)

    async def _write_status(self, cronjob: Object, status: Object) -> None:
        if _plain(status) != _plain(cronjob.get("status") or {}):
            await self.client.update(CRONJOBS, {**cronjob, "status": status}, subresource="status")

    async def _follow(self, cronjob: Object, status: Object, jobs: Iterable[Object]) -> None:
        """Remove finished and missing Jobs from the list of active Jobs."""
        by_uid = {job["metadata"]["uid"]: job for job in jobs}
        kept = []
        for reference in status.get("active") or ():
            job = by_uid.get(reference["uid"]) or await self._fresh(reference)
            if job is None:
                message = f"Active job went missing: {reference['name']}"
                self.events.event(cronjob, "Normal", "MissingJob", message)
            elif is_finished(job):
                ended = "Complete" if meta.condition_is(job, "Complete") else "Failed"
                message = f"Saw completed job: {reference['name']}, condition: {ended}"
                self.events.event(cronjob, "Normal", "SawCompletedJob", message)
            else:
                kept.append(reference)
        status["active"] = kept
        done = [(job.get("status") or {}).get("completionTime") or "" for job in by_uid.values()]
        latest = max([*done, status.get("lastSuccessfulTime") or ""])
        status |= {"lastSuccessfulTime": latest} if latest else {}

    async def _fresh(self, reference: Object) -> Object | None:
        """Get a Job from the API server, because a new Job may not be in the cache yet."""
        try:
            job = await self.client.get(JOBS, reference["name"], reference["namespace"])
        except ApiError as error:
            if error.code == 404:
                return None
            raise
        return job if job["metadata"]["uid"] == reference["uid"] else None

    async def _run(self, cronjob: Object, status: Object) -> Result | None:
        spec = cronjob["spec"]
        if cronjob["metadata"].get("deletionTimestamp") or spec.get("suspend"):
            return None
        try:
            schedule, zone = cron.parse(spec["schedule"]), zone_of(spec)
        except ZoneInfoNotFoundError:
            message = f"unknown timeZone {spec['timeZone']!r}: install tzdata on the manager's host"
            self.events.event(cronjob, "Warning", "UnknownTimeZone", message)
            return None
        except (ValueError, OSError) as error:
            message = f"unparseable schedule: {spec['schedule']!r}: {error}"
            self.events.event(cronjob, "Warning", "UnparseableSchedule", message)
            return None
        now_s = self.clock.wall()
        due_s = due_at_s(cronjob, schedule, zone, now_s)
        if due_s is not None:
            if has_missed_many(cronjob, schedule, zone, now_s):
                message = (
                    "too many missed start times. Set or decrease .spec.startingDeadlineSeconds"
                    " or check clock skew"
                )
                self.events.event(cronjob, "Warning", "TooManyMissedTimes", message)
            await self._start(cronjob, status, due_s, zone, now_s)
        following_s = cron_times.next_after(schedule, now_s, zone)
        if following_s is None:
            message = f"invalid schedule: {spec['schedule']} : it is never due"
            self.events.event(cronjob, "Warning", "InvalidSchedule", message)
            return None
        return Result(following_s - now_s + MARGIN_S)

    async def _start(
        self, cronjob: Object, status: Object, due_s: float, zone: tzinfo, now_s: float
    ) -> None:
        spec = cronjob["spec"]
        deadline_s = spec.get("startingDeadlineSeconds")
        if deadline_s is not None and due_s + float(deadline_s) < now_s:
            when = meta.format_time(due_s)
            message = f"Missed scheduled time to start a job: {when}"
            self.events.event(cronjob, "Warning", "MissSchedule", message)
            return
        new = job_of(cronjob, due_s, zone)
        if any(reference["name"] == meta.name(new) for reference in status["active"]):
            return
        policy = spec.get("concurrencyPolicy")
        if policy == "Forbid" and status["active"]:
            message = (
                "Not starting job because prior execution is running and concurrency policy is"
                " Forbid"
            )
            self.events.event(cronjob, "Normal", "JobAlreadyActive", message)
            return
        if policy == "Replace":
            for reference in status["active"]:
                await self._delete(cronjob, reference, "its concurrencyPolicy is Replace")
            status["active"] = []
        job = await self._create(cronjob, new)
        if job is not None:
            status["active"] = [*status["active"], _reference(job)]
        status["lastScheduleTime"] = meta.format_time(due_s)

    async def _create(self, cronjob: Object, job: Object) -> Object | None:
        """Create a Job. Return None if it has already finished or the namespace is terminating."""
        name, namespace = job["metadata"]["name"], job["metadata"]["namespace"]
        try:
            made = await self.client.create(JOBS, job)
        except ApiError as error:
            if error.has_cause("NamespaceTerminating"):
                return None
            if error.reason != "AlreadyExists":
                message = f"Error creating job: {error}"
                self.events.event(cronjob, "Warning", "FailedCreate", message)
                raise
            found = await self.client.get(JOBS, name, namespace)
            owner = meta.controller_of(found)
            if owner is None or owner["uid"] != cronjob["metadata"]["uid"]:
                raise
            return None if is_finished(found) else found
        self.events.event(cronjob, "Normal", "SuccessfulCreate", f"Created job {name}")
        return made

    async def _clean(self, cronjob: Object, jobs: Sequence[Object]) -> None:
        if cronjob["metadata"].get("deletionTimestamp"):
            return
        for job in beyond_history(cronjob, jobs):
            try:
                await self._delete(cronjob, job["metadata"], "it exceeds the history limit")
            except ApiError as error:  # An old Job must not block the next run.
                message = f"failed to delete job {meta.name(job)}: {error}"
                self.events.event(cronjob, "Warning", "FailedDelete", message)

    async def _delete(self, cronjob: Object, job: Object, reason: str) -> None:
        """Delete the Job with the `name` and `uid` in `job`."""
        name, uid = job["name"], job["uid"]
        try:
            await self.client.delete(
                JOBS, name, meta.namespace(cronjob), uid=uid, propagation="Background"
            )
        except ApiError as error:
            if error.code not in (404, 409):
                raise
            return
        log_deletion(JOBS, f"{meta.namespace(cronjob)}/{name}", reason)
        self.events.event(cronjob, "Normal", "SuccessfulDelete", f"Deleted job {name}")


def zone_of(spec: Object) -> tzinfo:
    """Return the schedule's time zone (default UTC). Raises ZoneInfoNotFoundError."""
    name = spec.get("timeZone")
    return ZoneInfo(name) if name else UTC


def due_at_s(cronjob: Object, schedule: cron.Schedule, zone: tzinfo, now_s: float) -> float | None:
    """Return the most recent scheduled time for which no Job has been started."""
    return cron_times.last_between(schedule, _earliest_s(cronjob, now_s), now_s, zone)


def has_missed_many(cronjob: Object, schedule: cron.Schedule, zone: tzinfo, now_s: float) -> bool:
    """Estimate whether too many runs were missed, from the schedule's first interval as upstream
    does.
    """
    first_s = cron_times.next_after(schedule, _earliest_s(cronjob, now_s), zone)
    second_s = first_s and cron_times.next_after(schedule, first_s, zone)
    return bool(first_s and second_s and (now_s - first_s) / (second_s - first_s) >= MAX_MISSED)


def _earliest_s(cronjob: Object, now_s: float) -> float:
    last = (cronjob.get("status") or {}).get("lastScheduleTime")
    earliest_s = meta.parse_time(last or cronjob["metadata"]["creationTimestamp"])
    deadline_s = cronjob["spec"].get("startingDeadlineSeconds")
    if deadline_s is not None:
        earliest_s = max(earliest_s, now_s - float(deadline_s))
    return earliest_s


def job_of(cronjob: Object, due_s: float, zone: tzinfo) -> Object:
    """Build the Job for a scheduled time."""
    template = copy.deepcopy(cronjob["spec"]["jobTemplate"])
    given = template.get("metadata") or {}
    local = datetime.fromtimestamp(due_s, zone).isoformat().replace("+00:00", "Z")
    metadata = {
        "name": f"{cronjob['metadata']['name']}-{int(due_s) // 60}",
        "namespace": cronjob["metadata"]["namespace"],
        "labels": given.get("labels") or {},
        "annotations": {**(given.get("annotations") or {}), SCHEDULED: local},
        "ownerReferences": [meta.owner_reference(cronjob)],
    }
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": template["spec"]}


def beyond_history(cronjob: Object, jobs: Iterable[Object]) -> list[Object]:
    """Return the oldest finished Jobs that exceed the history limits."""
    found = []
    limits = {
        "Complete": ("successfulJobsHistoryLimit", 3),
        "Failed": ("failedJobsHistoryLimit", 1),
    }
    for kind, (name, default) in limits.items():
        ended = [job for job in jobs if meta.condition_is(job, kind)]
        ended.sort(key=lambda j: ((j["status"].get("startTime") or ""), j["metadata"]["name"]))
        limit = cronjob["spec"].get(name, default)
        found += ended[: max(0, len(ended) - int(limit))]
    return [job for job in found if not job["metadata"].get("deletionTimestamp")]


def _reference(job: Object) -> Object:
    metadata = job["metadata"]
    kept = ("name", "namespace", "uid", "resourceVersion")
    return {"apiVersion": "batch/v1", "kind": "Job", **{name: metadata[name] for name in kept}}


def _plain(status: Object) -> Object:
    return {name: value for name, value in status.items() if value}
