"""GangScheduling: schedules the pods of a group all at once or not at all.

It is not a default plugin; enable it under multiPoint. Groups are defined by the labels that the
coscheduling plugin of scheduler-plugins reads.
"""

from __future__ import annotations

from cluster.scheduler.columns import Columns
from cluster.scheduler.framework.events import ClusterEvent, events
from cluster.scheduler.framework.plugin import Group, GroupPlugin
from cluster.scheduler.model.pod_info import PodInfo

NAME = "pod-group.scheduling.sigs.k8s.io/name"
LEAST = "pod-group.scheduling.sigs.k8s.io/min-available"


class GangScheduling(GroupPlugin):
    name = "GangScheduling"
    events = events(nodes="add update", pods="pending delete update")

    def group(self, pod: PodInfo) -> Group | None:
        """Return the pod's group, or None. An invalid minimum group size is treated as 1."""
        name, least = pod.labels.get(NAME), pod.labels.get(LEAST, "1")
        if not name:
            return None
        return Group(f"{pod.namespace}/{name}", int(least) if least.isdecimal() else 1)

    def helps(self, pod: PodInfo, event: ClusterEvent, columns: Columns) -> bool:
        """Queueing hint: retry when another pod of the group arrives or resources are freed."""
        if event.kind != "pending":
            return True
        mine, other = self.group(pod), self.group(event.pod)
        return mine is not None and other is not None and mine.key == other.key
