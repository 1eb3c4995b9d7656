"""Checks that a Job counts each pod once, never lowers a count and respects its parallelism."""

from __future__ import annotations

from collections.abc import Iterator

from cluster.lab.verify.history import Change, History, is_active, is_going, phase
from cluster.machinery import meta
from cluster.machinery.meta import Object

FINALIZER = "batch.kubernetes.io/job-tracking"
INDEX = "batch.kubernetes.io/job-completion-index"


class Jobs:
    def __init__(self) -> None:
        self.older: set[str] = set()
        """The UIDs of Jobs that predate the history, which lacks some of their pods."""
        self._succeeded: dict[str, set[str]] = {}
        self._failed: dict[str, set[str]] = {}
        self._released: dict[str, set[str]] = {}
        """By Job UID: the UIDs of succeeded pods whose finalizer was removed."""
        self._going: set[str] = set()
        """The UIDs of pods that were deleted before finishing, which count as failed."""

    def check(self, change: Change, history: History) -> Iterator[str]:
        if change.kind == "Pod":
            yield from self._pod(change, history)
        elif change.kind == "Job" and change.new and _uid(change.new) not in self.older:
            yield from self._job(change, change.new)

    def _pod(self, change: Change, history: History) -> Iterator[str]:
        reference = meta.controller_of(change.obj)
        if reference is None or reference["kind"] != "Job" or reference["uid"] in self.older:
            return
        job, uid = reference["uid"], change.obj["metadata"]["uid"]
        ended = self._succeeded if phase(change.obj) == "Succeeded" else self._failed
        if is_going(change.obj) and phase(change.obj) != "Succeeded":
            self._going.add(uid)
        if phase(change.obj) in ("Succeeded", "Failed") or is_going(change.obj):
            ended.setdefault(job, set()).add(uid)
        elif change.new is None:
            self._failed.setdefault(job, set()).add(uid)
        if change.old is None:
            yield from self._created(change, job, history)
        elif _is_tracked(change.old) and (change.new is None or not _is_tracked(change.new)):
            yield from self._let_go(change, job, history)

    def _created(self, change: Change, uid: str, history: History) -> Iterator[str]:
        job = history.by_uid.get(uid)
        if job is None:
            yield f"{change.key} was created for a Job that never existed"
            return
        specs = history.recent_specs(job, change.now_s)
        pods = history.of(uid, "Pod")
        running = sum(map(is_active, pods))
        most = max(int(spec.get("parallelism", 1)) for spec in specs)
        if running > most:
            yield f"{change.key} exceeds parallelism {most}: the Job has {running} active pods"
        goals = [spec.get("completions") for spec in specs]
        done = len(self._succeeded.get(uid, set()) - self._going)
        if None not in goals and running + done > max(int(goal) for goal in goals if goal):
            yield (
                f"{change.key} exceeds completions {goals}: "
                f"the Job has {running} active and {done} succeeded pods"
            )
        yield from _same_index(change, pods)

    def _let_go(self, change: Change, uid: str, history: History) -> Iterator[str]:
        """Check that a succeeded pod is counted before its finalizer is removed."""
        job = history.alive(uid)
        if job is None or is_going(job) or phase(change.obj) != "Succeeded":
            return
        if change.obj["metadata"]["uid"] in self._going:
            return  # It was counted as failed when it was deleted.
        conditions = {c["type"] for c in _conditions(job)}
        if conditions & {"FailureTarget", "Failed"}:
            # As in Kubernetes, a pod that is not known to have finished by then counts as failed.
            self._failed.setdefault(uid, set()).add(change.obj["metadata"]["uid"])
        if conditions & {"FailureTarget", "Failed", "Complete"}:
            return
        released = self._released.setdefault(uid, set())
        released.add(change.obj["metadata"]["uid"])
        counted, waiting = _counts(job)
        if job["spec"].get("completionMode") != "Indexed" and len(released) > counted + waiting:
            yield (
                f"{change.key} lost its finalizer before it was counted: "
                f"{len(released)} finalizers were removed, "
                f"but the Job's status has {counted} succeeded and {waiting} uncounted pods"
            )

    def _job(self, change: Change, new: Object) -> Iterator[str]:
        uid = new["metadata"]["uid"]
        counted, waiting = _counts(new)
        seen = len(self._succeeded.get(uid, ()))
        if counted + waiting > seen:
            yield (
                f"{change.key} reports {counted} succeeded and {waiting} uncounted pods, "
                f"but only {seen} succeeded"
            )
        status = new.get("status") or {}
        failed, lost = int(status.get("failed") or 0), len(self._failed.get(uid, ()))
        if failed > lost:
            yield f"{change.key} reports {failed} failed pods, but only {lost} failed"
        before = (change.old or {}).get("status") or {}
        if change.old is None or change.old["metadata"]["uid"] != uid:
            return
        for name in ("succeeded", "failed"):
            if int(status.get(name) or 0) < int(before.get(name) or 0):
                yield (
                    f"{change.key}: status.{name} decreased "
                    f"from {before[name]} to {status.get(name)}"
                )
        yield from _ended(change, new, before, status)


def _ended(change: Change, new: Object, before: Object, status: Object) -> Iterator[str]:
    ended = {c["type"] for c in before.get("conditions") or () if c["status"] == "True"}
    now = {c["type"] for c in _conditions(new) if c["status"] == "True"}
    final = {"Complete", "Failed"}
    if ended & final and ended & final != now & final:
        yield f"{change.key} lost its terminal condition ({ended & final})"
    goal = new["spec"].get("completions")
    fresh = "Complete" in now and "Complete" not in ended
    if fresh and goal is not None and int(status.get("succeeded") or 0) < int(goal):
        yield f"{change.key} is Complete with only {status.get('succeeded')} of {goal} completions"
    if final <= now:
        yield f"{change.key} is both Complete and Failed"


def _same_index(change: Change, pods: list[Object]) -> Iterator[str]:
    index = (change.obj["metadata"].get("annotations") or {}).get(INDEX)
    if index is None:
        return
    found = [p for p in pods if (p["metadata"].get("annotations") or {}).get(INDEX) == index]
    if sum(map(is_active, found)) > 1:
        yield f"{change.key}: two active pods have completion index {index}"


def _uid(obj: Object) -> str:
    return str(obj["metadata"]["uid"])


def _is_tracked(pod: Object) -> bool:
    return FINALIZER in (pod["metadata"].get("finalizers") or ())


def _conditions(job: Object) -> list[Object]:
    return (job.get("status") or {}).get("conditions") or []


def _counts(job: Object) -> tuple[int, int]:
    """Return the number of counted successes and the number of uncounted ones."""
    status = job.get("status") or {}
    waiting = (status.get("uncountedTerminatedPods") or {}).get("succeeded") or ()
    return int(status.get("succeeded") or 0), len(waiting)
