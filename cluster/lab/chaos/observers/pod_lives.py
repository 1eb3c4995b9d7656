"""Measures the startup times and container restarts of the pods that an experiment creates."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from cluster.lab.verify.history import Change, History
from cluster.machinery.meta import Object


@dataclass
class PodLives:
    """Tracks the startup times and container restarts of the load's pods.

    The pods' program never exits, so any restart is unexpected. The exception is a container that
    never ran, as when a fault kills the kubelet during its creation.
    """

    namespace: str = ""
    slowest_s: float = 0.0
    starts: int = 0
    restarted: list[str] = field(default_factory=list)
    retried: list[str] = field(default_factory=list)
    """The pods whose container had to be created again before it first ran."""
    _waiting: dict[str, float] = field(default_factory=dict)
    """The creation times of the pods that were never ready, by UID."""

    def note(self, change: Change, history: History) -> None:
        if change.kind != "Pod" or not change.key.startswith(f"pods/{self.namespace}/"):
            return
        uid = change.obj["metadata"]["uid"]
        was_ready = change.old is not None and uid not in self._waiting
        if change.old is None:
            self._waiting[uid] = change.now_s
            self.starts += 1
        elif change.new is None or uid in history.ready_s:
            self._waited(uid, change.now_s)
        if change.new is not None and _restarts(change.new) > _restarts(change.old or {}):
            is_retry = not was_ready and _failed_to_start(change.new)
            (self.retried if is_retry else self.restarted).append(change.key.rpartition("/")[2])

    def _waited(self, uid: str, now_s: float) -> None:
        since_s = self._waiting.pop(uid, now_s)
        self.slowest_s = max(self.slowest_s, now_s - since_s)

    def end(self, now_s: float) -> None:
        """Finish measuring. For pods that are not ready yet, the time so far counts as startup
        time.
        """
        for uid in [*self._waiting]:
            self._waited(uid, now_s)


def _failed_to_start(pod: Object) -> bool:
    last = (
        each.get("lastState", {}).get("terminated", {})
        for each in pod["status"]["containerStatuses"]
    )
    return all(each.get("reason") in ("StartError", "ContainerStatusUnknown") for each in last)


def _restarts(pod: Object) -> int:
    return sum(_counts(pod))


def _counts(pod: Object) -> Iterator[int]:
    for status in (pod.get("status") or {}).get("containerStatuses") or ():
        yield int(status.get("restartCount") or 0)
