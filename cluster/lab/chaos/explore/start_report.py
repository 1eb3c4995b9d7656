"""Reports why an application is not ready, while a trial still waits for its start."""

from __future__ import annotations

import contextlib
import re
import threading
from collections.abc import Callable, Iterator, Sequence

from cluster.client import ClientError
from cluster.handle import causes
from cluster.handle.cluster import Cluster
from cluster.lifecycle.progress import Progress
from cluster.machinery import meta, readiness
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

POLL_S = 10.0
"""Most failed probes and early crashes of a normal start are over before the first poll."""
LINES_MAX = 50
_KINDS = ("Pod", "ReplicaSet.apps", "StatefulSet.apps", "DaemonSet.apps", "Job.batch")
"""A controller has the only evidence of a pod that a quota or an admission rule has refused."""
_VARYING = re.compile(r"[0-9a-f-]{36}|[0-9.]+:[0-9]+")
"""Matches UIDs and addresses, which differ between replicas and between trials."""


class StartReport:
    """Reports each cause once, however many replicas and trials have it.

    All pods are inspected, because the awaited workload may only depend on the broken one.
    """

    def __init__(self, cluster: Cluster, namespaces: Sequence[str], progress: Progress) -> None:
        self._cluster = cluster
        self._namespaces = namespaces
        self._progress = progress
        self._reported: set[str] = set()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        is_finished = threading.Event()
        # The thread is not joined, so that an unresponsive API server cannot delay Ctrl-C.
        threading.Thread(target=self._poll, args=(is_finished,), daemon=True).start()
        try:
            yield
        finally:
            is_finished.set()

    def _poll(self, is_finished: threading.Event) -> None:
        while not is_finished.wait(POLL_S):
            # The wait itself reports a lasting failure of the API server.
            with contextlib.suppress(ApiError, ClientError, LookupError, OSError, RuntimeError):
                self.report(is_finished.is_set)

    def report(self, is_obsolete: Callable[[], bool] = lambda: False) -> None:
        for obj, cause in self._obstacles():
            if is_obsolete() or len(self._reported) >= LINES_MAX:
                return
            key = _VARYING.sub("", cause)
            if cause and key not in self._reported:
                self._reported.add(key)
                self._progress.say(f"   waiting for {obj['kind']} {meta.name(obj)}: {cause}")

    def _obstacles(self) -> Iterator[tuple[Object, str]]:
        for namespace in self._namespaces:
            events = self._cluster.list("events", namespace)
            for kind in _KINDS:
                for obj in self._cluster.list(kind, namespace):
                    if _is_awaited(kind, obj):
                        yield obj, causes.obstacle(obj, events)


def _is_awaited(kind: str, obj: Object) -> bool:
    if obj["metadata"].get("deletionTimestamp"):  # The object belongs to the previous trial.
        return False
    return not readiness.TESTS[kind](obj)
