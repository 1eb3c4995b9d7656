"""NodeDeclaredFeatures: selects nodes that declare the kubelet features that a pod needs."""

from __future__ import annotations

from collections.abc import Hashable, Iterable

from cluster.machinery import declared_features
from cluster.scheduler.columns import Columns, View
from cluster.scheduler.framework import FilterPlugin, Rejection, Scope
from cluster.scheduler.framework.events import events
from cluster.scheduler.model.pod_info import PodInfo


class NodeDeclaredFeatures(FilterPlugin):
    name = "NodeDeclaredFeatures"
    events = events(nodes="add update")
    scope = Scope.NODE

    def signature(self, pod: PodInfo) -> Hashable:
        return declared_features.needed_to_run(pod.spec)

    def filters(self, pod: PodInfo, columns: Columns) -> bool:
        return bool(declared_features.needed_to_run(pod.spec))

    def filter(self, view: View, pod: PodInfo) -> Iterable[Rejection]:
        needed = declared_features.needed_to_run(pod.spec)
        lacking = (
            name
            for name in view.names()
            if not needed <= declared_features.of_node(view.columns.node(name))
        )
        reason = "node(s) didn't match Pod's required features"
        return [Rejection(view.named(lacking), reason, resolvable=False)]
