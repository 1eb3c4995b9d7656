"""Records one Warning event when a problem appears, without repeating it while the problem
lasts.
"""

from __future__ import annotations

from collections.abc import Iterable

from cluster.client.events import EventRecorder
from cluster.machinery import meta
from cluster.machinery.isolation import Problem


class ProblemEvents:
    def __init__(self, events: EventRecorder) -> None:
        self._events = events
        self._recorded: dict[str, set[tuple[str, str, str]]] = {}

    def replace(self, source: str, problems: Iterable[Problem]) -> None:
        """Set the current problems of a source, such as a Service, and record events for new
        ones.
        """
        before, current = self._recorded.pop(source, set()), set()
        for subject, reason, message in problems:
            identity = subject["metadata"].get("uid") or meta.key(subject), reason, message
            if identity not in before and identity not in current:
                self._events.event(subject, "Warning", reason, message)
            current.add(identity)
        if current:
            self._recorded[source] = current
