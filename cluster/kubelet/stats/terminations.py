"""Counts the terminated containers of a node."""

from __future__ import annotations

from collections import Counter

from cluster.machinery.meta import Object

_KINDS = {
    "initContainerStatuses": "init_container",
    "containerStatuses": "container",
    "ephemeralContainerStatuses": "ephemeral_container",
}


class Terminations:
    def __init__(self) -> None:
        self.counts: Counter[tuple[str, str, str]] = Counter()
        """Counts by container type, exit code and reason."""

    def note(self, old: Object, new: Object) -> None:
        """Count the containers that have terminated since a pod's `old` status."""
        for part, kind in _KINDS.items():
            before = {status["name"] for status in old.get(part) or () if _end(status)}
            for status in new.get(part) or ():
                if (end := _end(status)) and status["name"] not in before:
                    self.counts[kind, str(end["exitCode"]), end["reason"]] += 1


def _end(status: Object) -> Object | None:
    return (status.get("state") or {}).get("terminated")
