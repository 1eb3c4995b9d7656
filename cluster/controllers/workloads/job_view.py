"""Counts a Job's active, succeeded and failed pods, and decides whether it has finished.

As in upstream's syncJob, pods have a finalizer until they are counted. Their UIDs are written to
`uncountedTerminatedPods`, the finalizer is removed, and the UIDs are converted to counts. Each pod
is therefore counted exactly once, even if the controller crashes. This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import cached_property

from actors.backoff import exponential_s
from cluster.controllers import pods
from cluster.controllers.workloads import job_indexes
from cluster.controllers.workloads.job_policies import (
    failure_verdict,
    has_failed,
    index_has_failed,
    replaces_failed_only,
    success_message,
)
from cluster.machinery import meta
from cluster.machinery.meta import Object

FINALIZER = "batch.kubernetes.io/job-tracking"
BACKOFF_S = (10.0, 600.0)


@dataclass(frozen=True)
class End:
    """The reason why a Job is finishing. `type` is SuccessCriteriaMet or FailureTarget."""

    type: str
    reason: str
    message: str

    @property
    def final(self) -> str:
        """The terminal condition, which is set once every pod is counted."""
        return "Complete" if self.type == "SuccessCriteriaMet" else "Failed"


def is_tracked(pod: Object) -> bool:
    return FINALIZER in meta.finalizers(pod)


def is_finished(job: Object) -> bool:
    return meta.condition_is(job, "Complete") or meta.condition_is(job, "Failed")


def is_suspended(job: Object) -> bool:
    return bool(job["spec"].get("suspend"))


class View:
    """A snapshot of a Job and its pods.

    It also holds the UIDs of pods whose finalizer was removed but still appears in the cache.
    """

    def __init__(self, job: Object, mine: Sequence[Object], untracked: Collection[str]) -> None:
        self.job, self.spec = job, job["spec"]
        self.status: Object = job.get("status") or {}
        self.pods = mine
        self.parallelism = int(self.spec.get("parallelism", 1))
        given = self.spec.get("completions")
        self.completions = None if given is None else int(given)
        self.indexed = self.spec.get("completionMode") == "Indexed"
        self.per_index = self.indexed and self.spec.get("backoffLimitPerIndex") is not None
        uncounted = self.status.get("uncountedTerminatedPods") or {}
        self.uncounted_succeeded = set(uncounted.get("succeeded") or ())
        self.uncounted_failed = set(uncounted.get("failed") or ())
        self.tracked = [p for p in mine if is_tracked(p) and _uid(p) not in untracked]
        self.active = [p for p in mine if pods.is_active(p)]
        self.terminating = [p for p in mine if pods.is_deleting(p) and not pods.is_terminated(p)]

    def index(self, pod: Object) -> int | None:
        return job_indexes.of(pod, self.completions or 0)

    @cached_property
    def valid(self) -> list[Object]:
        """The pods that have the tracking finalizer and count towards the Job's status.

        In an Indexed Job, pods without a valid completion index are excluded.
        """
        return [p for p in self.tracked if not self.indexed or self.index(p) is not None]

    @cached_property
    def new_succeeded(self) -> list[Object]:
        seen = self.uncounted_succeeded
        return [p for p in self.valid if pods.phase(p) == "Succeeded" and _uid(p) not in seen]

    @cached_property
    def new_failed(self) -> list[Object]:
        seen = self.uncounted_failed
        return [p for p in self.valid if has_failed(self.job, p) and _uid(p) not in seen]

    @cached_property
    def counted_indexes(self) -> set[int]:
        return job_indexes.parse(self.status.get("completedIndexes"), self.completions or 0)

    @cached_property
    def succeeded_indexes(self) -> set[int]:
        done = (self.index(p) for p in self.valid if pods.phase(p) == "Succeeded")
        return self.counted_indexes | {index for index in done if index is not None}

    @cached_property
    def failed_indexes(self) -> set[int]:
        """The failed indexes of a Job with backoffLimitPerIndex."""
        old = job_indexes.parse(self.status.get("failedIndexes"), self.completions or 0)
        new = (self.index(p) for p in self.valid if index_has_failed(self.job, p))
        return old | {index for index in new if index is not None}

    @cached_property
    def succeeded(self) -> int:
        if self.indexed:
            return len(self.succeeded_indexes)
        before = int(self.status.get("succeeded") or 0) + len(self.uncounted_succeeded)
        return before + len(self.new_succeeded)

    @cached_property
    def failed(self) -> int:
        before = int(self.status.get("failed") or 0) + len(self.uncounted_failed)
        return before + sum(failure_verdict(self.job, p).counts for p in self.new_failed)

    @cached_property
    def kept_per_index(self) -> dict[int, Object]:
        """The last failed pod of each index.

        Such a pod holds the index's failure count, so it keeps its finalizer until its replacement
        is observed.
        """
        if not self.per_index:
            return {}
        running = {self.index(p) for p in self.active}
        over = self.succeeded_indexes | self.failed_indexes
        kept: dict[int, Object] = {}
        for pod in sorted(filter(self._has_failed, self.valid), key=job_indexes.all_failures):
            index = self.index(pod)
            if index is not None and index not in over and index not in running:
                kept[index] = pod
        return kept

    def _has_failed(self, pod: Object) -> bool:
        return has_failed(self.job, pod)

    def end(self, now_s: float) -> End | None:
        """Return why the Job is finishing, or None. An outcome that was already written is
        final.
        """
        for kind in ("SuccessCriteriaMet", "FailureTarget"):
            found = meta.condition(self.job, kind)
            if found and found["status"] == "True":
                return End(kind, found.get("reason", ""), found.get("message", ""))
        return self._failure(now_s) or self._index_failure() or self._success_policy()

    def _failure(self, now_s: float) -> End | None:
        for pod in self.tracked:
            verdict = failure_verdict(self.job, pod) if has_failed(self.job, pod) else None
            if verdict and verdict.message:
                return End("FailureTarget", "PodFailurePolicy", verdict.message)
        if self.failed > int(self.spec.get("backoffLimit", 6)) or self._restarts_exceeded():
            message = "Job has reached the specified backoff limit"
            return End("FailureTarget", "BackoffLimitExceeded", message)
        left_s = self.deadline_in_s(now_s)
        if left_s is not None and left_s <= 0:
            message = "Job was active longer than specified deadline"
            return End("FailureTarget", "DeadlineExceeded", message)
        return None

    def _restarts_exceeded(self) -> bool:
        """Whether container restarts exceed the back-off limit (restartPolicy OnFailure)."""
        template = self.spec["template"].get("spec") or {}
        if template.get("restartPolicy") != "OnFailure":
            return False
        alive = [p for p in self.pods if pods.phase(p) in ("Running", "Pending")]
        count = sum(
            int(container.get("restartCount") or 0)
            for pod in alive
            for field in ("initContainerStatuses", "containerStatuses")
            for container in (pod.get("status") or {}).get(field) or ()
        )
        limit = int(self.spec.get("backoffLimit", 6))
        return count > 0 if limit == 0 else count >= limit

    def deadline_in_s(self, now_s: float) -> float | None:
        """Return the time until activeDeadlineSeconds, or None if unset or the Job is suspended."""
        limit, start = self.spec.get("activeDeadlineSeconds"), self.status.get("startTime")
        if limit is None or not start or is_suspended(self.job):
            return None
        return meta.parse_time(start) + float(limit) - now_s

    def _index_failure(self) -> End | None:
        if not self.per_index:
            return None
        count, limit = len(self.failed_indexes), self.spec.get("maxFailedIndexes")
        if limit is not None and count > int(limit):
            message = "Job has exceeded the specified maximal number of failed indexes"
            return End("FailureTarget", "MaxFailedIndexesExceeded", message)
        if count and count + len(self.succeeded_indexes) >= (self.completions or 0):
            return End("FailureTarget", "FailedIndexes", "Job has failed indexes")
        return None

    def _success_policy(self) -> End | None:
        message = success_message(self.job, self.succeeded_indexes) if self.indexed else ""
        return End("SuccessCriteriaMet", "SuccessPolicy", message) if message else None

    def is_complete(self, active: int) -> bool:
        """Whether enough pods have succeeded and none is active."""
        if active:
            return False
        if self.completions is None:
            return self.succeeded > 0
        return self.succeeded >= self.completions

    @property
    def wanted(self) -> int:
        """The desired number of active pods."""
        if self.completions is None:
            return len(self.active) if self.succeeded else self.parallelism
        return max(0, min(self.completions - self.succeeded, self.parallelism))

    def surplus(self) -> list[Object]:
        """Return the surplus pods to delete, starting with those that have a duplicate or invalid
        index.
        """
        extra, rest, seen = [], [], set[int]()
        for pod in sorted(self.active, key=pods.progress, reverse=True):
            index = self.index(pod) if self.indexed else None
            if self.indexed and (index is None or index in seen):
                extra.append(pod)
            else:
                rest.append(pod)
                seen |= {index} if index is not None else set()
        return extra + rest[self.wanted :]

    @property
    def missing(self) -> int:
        terminating = len(self.terminating) if replaces_failed_only(self.job) else 0
        return max(0, self.wanted - terminating - len(self.active))

    def free_indexes(self) -> list[int]:
        """Return the completion indexes for which a pod must be created, lowest first."""
        busy = self.active + (self.terminating if replaces_failed_only(self.job) else [])
        taken = {self.index(pod) for pod in busy} | self.succeeded_indexes
        taken |= self.failed_indexes if self.per_index else set()
        return [index for index in range(self.completions or 0) if index not in taken]

    def index_wait_s(self, index: int, now_s: float) -> float:
        """Return the remaining back-off before the next pod of this index."""
        last = self.kept_per_index.get(index)
        if last is None:
            return 0.0
        return finished_s(last) + backoff_s(job_indexes.all_failures(last) + 1) - now_s

    def index_annotations(self, index: int) -> dict[str, str]:
        """Return the failure count annotations for the next pod of this index."""
        last = self.kept_per_index.get(index)
        counts = failure_verdict(self.job, last).counts if last else False
        before = job_indexes.failures(last) if last else 0
        ignored = job_indexes.all_failures(last) - before if last else 0
        ignored += bool(last) and not counts
        found = {job_indexes.FAILURES: str(before + counts)}
        return found | ({job_indexes.IGNORED_FAILURES: str(ignored)} if ignored else {})


def backoff_s(failures: int) -> float:
    """Return the back-off: 10 s after the first failure, doubling up to 10 minutes."""
    return exponential_s(failures, *BACKOFF_S) if failures > 0 else 0.0


def finished_s(pod: Object) -> float:
    """Return when a pod finished, from its containers, its Ready condition or its deletion."""
    containers, sidecars = pods.container_statuses(pod)
    ends = [
        (each.get("state") or {}).get("terminated", {}).get("finishedAt")
        for each in (*containers, *sidecars)
    ]
    if ends and all(ends):
        return max(map(meta.parse_time, ends))
    ready = meta.condition(pod, "Ready") or {}
    if ready.get("status") == "False" and ready.get("lastTransitionTime"):
        return meta.parse_time(ready["lastTransitionTime"])
    metadata = pod["metadata"]
    if deadline := metadata.get("deletionTimestamp"):
        return meta.parse_time(deadline) - int(metadata.get("deletionGracePeriodSeconds") or 0)
    return meta.parse_time(metadata["creationTimestamp"])


def _uid(pod: Object) -> str:
    return str(pod["metadata"]["uid"])
