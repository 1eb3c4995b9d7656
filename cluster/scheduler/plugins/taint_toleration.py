"""TaintToleration: filters by NoSchedule and NoExecute taints, and scores by PreferNoSchedule."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence

import numpy as np
import orjson

from cluster.machinery.meta import Object
from cluster.scheduler.columns import Mask, View
from cluster.scheduler.columns.columns import Taint
from cluster.scheduler.framework import (
    FilterPlugin,
    Rejection,
    Scope,
    ScorePlugin,
    Scores,
    normalized,
)
from cluster.scheduler.framework.events import events
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.plugins.tolerations import tolerated


class TaintToleration(FilterPlugin, ScorePlugin):
    name = "TaintToleration"
    events = events(nodes="add update")
    scope = Scope.NODE
    normalizes = True

    def signature(self, pod: PodInfo) -> Hashable:
        return orjson.dumps(pod.spec.get("tolerations") or ())

    def filter(self, view: View, pod: PodInfo) -> Iterable[Rejection]:
        """Reject tainted nodes. The reason names no taint, as a pod's owner may not read nodes."""
        tolerations = pod.spec.get("tolerations") or ()
        per_list = [bool(first_untolerated(tolerations, each)) for each in view.columns.taint_lists]
        if any(per_list):
            tainted = view.of_taints(np.array(per_list, np.bool_))
            yield Rejection(tainted, "node(s) had untolerated taint(s)", resolvable=False)

    def score(self, view: View, pod: PodInfo, feasible: Mask) -> Scores:
        """Count the untolerated PreferNoSchedule taints. Fewer is better."""
        tolerations = [
            toleration
            for toleration in pod.spec.get("tolerations") or ()
            if toleration.get("effect") in (None, "", "PreferNoSchedule")
        ]
        per_list = [
            sum(t[2] == "PreferNoSchedule" and not tolerated(tolerations, t) for t in taints)
            for taints in view.columns.taint_lists
        ]
        return view.of_taints(np.array(per_list, np.int64))

    def normalize(self, raw: Scores, feasible: Mask) -> Scores:
        return normalized(raw, feasible, reverse=True)


def first_untolerated(tolerations: Sequence[Object], taints: Iterable[Taint]) -> Taint | None:
    for taint in taints:
        if taint[2] != "PreferNoSchedule" and not tolerated(tolerations, taint):
            return taint
    return None
