"""Computes the desired replica count from metrics, and limits the scaling rate.

This follows upstream's replica calculator and the scaling rules of autoscaling/v2. Amounts are in
milli-units. This module does no I/O.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from cluster.controllers import pods
from cluster.controllers.autoscaling.metrics import Sample
from cluster.machinery import meta, quantity
from cluster.machinery.meta import Object

CPU_INITIALIZATION_S = 300.0
INITIAL_READINESS_S = 30.0
STABILIZATION_S = {"scaleUp": 0.0, "scaleDown": 300.0}
UP_POLICIES = (
    {"type": "Pods", "value": 4, "periodSeconds": 15},
    {"type": "Percent", "value": 100, "periodSeconds": 15},
)
DOWN_POLICIES = ({"type": "Percent", "value": 100, "periodSeconds": 15},)


@dataclass(frozen=True)
class Tolerance:
    """The fraction by which usage may deviate from the target without scaling."""

    up: float = 0.1
    down: float = 0.1

    def holds(self, ratio: float) -> bool:
        return 1.0 - self.down <= ratio <= 1.0 + self.up


TOLERANCE = Tolerance()


def tolerance_of(spec: Object) -> Tolerance:
    behaviour = spec.get("behavior") or {}
    told = {
        name: quantity.parse(behaviour[field]["tolerance"]) / quantity.NANO
        for name, field in (("up", "scaleUp"), ("down", "scaleDown"))
        if (behaviour.get(field) or {}).get("tolerance") is not None
    }
    return Tolerance(**told)


@dataclass
class Groups:
    """Pod names grouped by the state of their metrics. Deleted and failed pods are excluded."""

    ready: set[str] = field(default_factory=set)
    unready: set[str] = field(default_factory=set)
    missing: set[str] = field(default_factory=set)


def group(
    every: Iterable[Object], samples: Mapping[str, Sample], resource: str, now_s: float
) -> Groups:
    """Classify pods by whether they are ready and have usable metrics, like upstream's
    groupPods.
    """
    found = Groups()
    for pod in every:
        name = pod["metadata"]["name"]
        if pods.is_deleting(pod) or pods.phase(pod) == "Failed":
            continue
        if pods.phase(pod) == "Pending":
            found.unready.add(name)
        elif name not in samples:
            found.missing.add(name)
        elif resource == "cpu" and _is_starting(pod, samples[name], now_s):
            found.unready.add(name)
        else:
            found.ready.add(name)
    return found


def _is_starting(pod: Object, sample: Sample, now_s: float) -> bool:
    """Whether to ignore a pod's CPU sample because it reflects startup instead of load."""
    condition, start = meta.condition(pod, "Ready"), (pod.get("status") or {}).get("startTime")
    if condition is None or not start:
        return True
    start_s = meta.parse_time(start)
    changed_s = meta.parse_time(condition.get("lastTransitionTime") or start)
    unready = condition["status"] == "False"
    if start_s + CPU_INITIALIZATION_S > now_s:
        return bool(unready or sample.at_s < changed_s + sample.window_s)
    return bool(unready and start_s + INITIAL_READINESS_S > changed_s)


def by_target(
    current: int,
    groups: Groups,
    samples: Mapping[str, Sample],
    weights: Mapping[str, int],
    target: int,
    missing_percent: int,
    tolerance: Tolerance = TOLERANCE,
) -> tuple[int, int]:
    """Return the desired replicas and the current usage for a per-pod metric.

    Usage is the sum of the samples as a percentage of the weights. For a utilization target, the
    weights are the pods' requests. For an average value target, each weight is 100, so that usage
    is the mean. Pods without samples dampen the change: they count as idle when scaling up, and as
    using `missing_percent` of their weight when scaling down.
    """
    used = {name: samples[name].milli for name in groups.ready}
    if not used:
        raise ValueError("did not receive metrics for any ready pods")
    usage = _usage(used, weights)
    ratio = usage / target
    up_with_unready = bool(groups.unready) and ratio > 1
    if not up_with_unready and not groups.missing:
        return (current if tolerance.holds(ratio) else math.ceil(ratio * len(used))), usage
    if ratio < 1:
        used |= {name: weights[name] * missing_percent // 100 for name in groups.missing}
    elif ratio > 1:
        used |= dict.fromkeys(groups.missing, 0)
    if up_with_unready:
        used |= dict.fromkeys(groups.unready, 0)
    new_ratio = _usage(used, weights) / target
    turned = (ratio < 1 < new_ratio) or (new_ratio < 1 < ratio)
    if tolerance.holds(new_ratio) or turned:
        return current, usage
    wanted = math.ceil(new_ratio * len(used))
    against = (new_ratio < 1 and wanted > current) or (new_ratio > 1 and wanted < current)
    return (current if against else wanted), usage


def _usage(used: Mapping[str, int], weights: Mapping[str, int]) -> int:
    total = sum(weights[name] for name in used)
    if not total:
        raise ValueError("utilization is undefined because the pods' requests are zero")
    return sum(used.values()) * 100 // total


def by_value(
    current: int, ready: int, value: int, target: int, tolerance: Tolerance = TOLERANCE
) -> int:
    """Return the desired replica count for a metric with a Value target.

    The number of ready pods is multiplied by the ratio of the value to the target.
    """
    ratio = value / target
    return current if tolerance.holds(ratio) else math.ceil(ratio * ready)


def by_average_value(
    current: int, value: int, target: int, tolerance: Tolerance = TOLERANCE
) -> int:
    """Return the replicas for an AverageValue target on a single metric value."""
    ratio = value / (target * current) if current else math.inf
    return current if tolerance.holds(ratio) else math.ceil(value / target)


@dataclass
class Memory:
    """An autoscaler's recent history.

    Recommendations are stored as (time, replicas), and scaling events as (time, change in
    replicas).
    """

    recommended: list[tuple[float, int]] = field(default_factory=list)
    changes: list[tuple[float, int]] = field(default_factory=list)

    @classmethod
    def starting_at(cls, replicas: int, now_s: float) -> Memory:
        """Start the stabilization windows at the current size, as after a change of leader."""
        return cls(recommended=[(now_s, replicas)])

    def forget_before(self, at_s: float) -> None:
        self.recommended = [each for each in self.recommended if each[0] >= at_s]
        self.changes = [each for each in self.changes if each[0] >= at_s]


@dataclass(frozen=True)
class LimitedReplicas:
    """The replicas after all limits, and the ScalingLimited reason if a limit applied."""

    replicas: int
    reason: str = ""
    stabilized: bool = False


def limit(spec: Object, current: int, wanted: int, memory: Memory, now_s: float) -> LimitedReplicas:
    """Apply the stabilization windows, the scaling policies, minReplicas and maxReplicas."""
    behaviour = spec.get("behavior") or {}
    stable = _stabilize(spec.get("behavior"), current, wanted, memory, now_s)
    low, high = int(spec.get("minReplicas", 1)), int(spec["maxReplicas"])
    result, reason = stable, ""
    if stable > current:
        most = _bound(behaviour.get("scaleUp") or {}, UP_POLICIES, 1, current, memory, now_s)
        if spec.get("behavior") is None:
            most = max(2 * current, 4)
        most = max(most, current)
        if stable > min(most, high):
            result = min(most, high)
            reason = "TooManyReplicas" if high <= most else "ScaleUpLimit"
    elif stable < current:
        least = _bound(behaviour.get("scaleDown") or {}, DOWN_POLICIES, -1, current, memory, now_s)
        least = min(least, current)
        if stable < max(least, low):
            result = max(least, low)
            reason = "TooFewReplicas" if low >= least else "ScaleDownLimit"
    elif stable > high or stable < low:
        result = min(max(stable, low), high)
    return LimitedReplicas(result, reason, stable != wanted)


def _stabilize(
    behaviour: Object | None, current: int, wanted: int, memory: Memory, now_s: float
) -> int:
    """Apply the stabilization windows to a recommendation.

    A scale-up is limited to the lowest recommendation in its window, and a scale-down to the
    highest. Without a `behavior`, the highest recommendation applies in both directions.
    """
    rules = behaviour or {}
    windows = {
        name: float((rules.get(name) or {}).get("stabilizationWindowSeconds", default))
        for name, default in STABILIZATION_S.items()
    }
    memory.forget_before(now_s - 3600)
    least = most = wanted
    for at_s, replicas in memory.recommended:
        if at_s > now_s - windows["scaleUp"]:
            least = min(least, replicas)
        if at_s > now_s - windows["scaleDown"]:
            most = max(most, replicas)
    memory.recommended.append((now_s, wanted))
    return most if behaviour is None else min(max(current, least), most)


def _bound(
    rules: Object,
    defaults: Sequence[Object],
    sign: int,
    current: int,
    memory: Memory,
    now_s: float,
) -> int:
    """Return the replica limit that the scaling policies allow.

    The most permissive policy applies, unless `selectPolicy` is Min.
    """
    select = rules.get("selectPolicy") or "Max"
    if select == "Disabled":
        return current
    bounds = []
    for policy in rules.get("policies") or defaults:
        since_s = now_s - float(policy["periodSeconds"])
        before = current - sum(change for at_s, change in memory.changes if at_s > since_s)
        value = int(policy["value"])
        if policy["type"] == "Pods":
            bounds.append(before + sign * value)
        elif sign > 0:
            bounds.append(math.ceil(before * (1 + value / 100)))
        else:
            bounds.append(int(before * (1 - value / 100)))
    furthest = max if (select == "Max") == (sign > 0) else min
    return furthest(bounds)
