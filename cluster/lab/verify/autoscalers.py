"""Checks that autoscalers keep their stabilization windows, whichever manager leads."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from cluster.lab.verify.history import ROUNDED_S, Change, History, replicas
from cluster.machinery import meta


def check(
    change: Change, history: History, demand: Mapping[str, Sequence[tuple[float, int]]]
) -> Iterator[str]:
    """Check a scale-down against the pod counts that the namespace's metric recently demanded."""
    if change.old is None or change.new is None:
        return
    namespace = meta.namespace(change.new)
    for scaler in history.kinds("HorizontalPodAutoscaler"):
        spec = scaler["spec"]
        target = (
            meta.namespace(scaler),
            spec["scaleTargetRef"]["kind"],
            spec["scaleTargetRef"]["name"],
        )
        if target != (namespace, change.kind, meta.name(change.new)):
            continue
        window_s = spec["behavior"]["scaleDown"]["stabilizationWindowSeconds"]
        since_s = change.now_s - window_s + ROUNDED_S
        needed = max((pods for at_s, pods in demand[namespace] if at_s > since_s), default=0)
        size = replicas(change.new["spec"])
        if size < min(needed, replicas(change.old["spec"])):
            yield (
                f"{change.key} was scaled down to {size}, although {needed} pods were needed "
                f"within the stabilization window of {window_s} s"
            )
