"""Evaluates one metric of a HorizontalPodAutoscaler. Amounts are in milli-units."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from cluster.controllers import pods
from cluster.controllers.autoscaling import decision
from cluster.controllers.autoscaling.metrics import Metrics, Sample
from cluster.machinery import meta, pod_amounts, quantity
from cluster.machinery.meta import Object


@dataclass(frozen=True)
class Target:
    """The state of an autoscaler's target at the time `now_s`."""

    namespace: str
    replicas: int
    observed_replicas: int
    selector: str
    pods: Sequence[Object]
    tolerance: decision.Tolerance
    now_s: float


@dataclass(frozen=True)
class Advice:
    """The recommendation from one metric, with the metric's name and current value."""

    replicas: int
    name: str
    current: Object


async def evaluate(metrics: Metrics, metric: Object, target: Target) -> Advice:
    """Fetch a metric and recommend a size. Raises MetricsError or ValueError if it is unusable."""
    kind, source = metric["type"], metric[_source_field(metric)]
    goal, namespace = source["target"], target.namespace
    if kind in ("Resource", "ContainerResource"):
        resource, container = source["name"], source.get("container", "")
        samples = await metrics.resource(namespace, target.selector, resource, container)
        # As in upstream, the field that is set decides, and not the target's type.
        if "averageValue" in goal:
            return _by_mean(f"{resource} resource", goal, target, samples, resource)
        return _by_utilization(source, target, samples)
    name = f"{kind.lower()} metric {source['metric']['name']}"
    if kind == "Pods":
        samples = await metrics.pods(namespace, target.selector, source["metric"])
        return _by_mean(name, goal, target, samples, "")
    if kind == "External":
        field = "averageValue" if "averageValue" in goal else "value"
        value = await metrics.external(namespace, source["metric"])
    else:
        field = _source_field(goal)
        value = await metrics.described(namespace, source["describedObject"], source["metric"])
    if field not in goal:
        raise ValueError(f"the target of {name} has no value for its type {goal['type']}")
    recommend = _by_value if field == "value" else _by_share
    return recommend(name, quantity.milli(goal[field]), target, value)


def status_entry(metric: Object, advice: Advice | None) -> Object:
    """Return a metric's entry in `currentMetrics`. An unavailable metric keeps its position."""
    if advice is None:
        return {"type": ""}
    field = _source_field(metric)
    identity = {key: value for key, value in metric[field].items() if key != "target"}
    return {"type": metric["type"], field: {**identity, "current": advice.current}}


def _source_field(union: Object) -> str:
    kind: str = union["type"]
    return kind[:1].lower() + kind[1:]


def _by_utilization(source: Object, target: Target, samples: Mapping[str, Sample]) -> Advice:
    resource, container = source["name"], source.get("container", "")
    groups = decision.group(target.pods, samples, resource, target.now_s)
    percent = int(source["target"]["averageUtilization"])
    requests = {meta.name(pod): _request(pod, resource, container) for pod in target.pods}
    replicas, usage = decision.by_target(
        target.replicas, groups, samples, requests, percent, max(100, percent), target.tolerance
    )
    mean = sum(samples[name].milli for name in groups.ready) // len(groups.ready)
    scope = "container resource" if container else "resource"
    current = {"averageUtilization": usage, "averageValue": _format(mean, resource)}
    return Advice(replicas, f"{resource} {scope} utilization (percentage of request)", current)


def _by_mean(
    name: str, goal: Object, target: Target, samples: Mapping[str, Sample], resource: str
) -> Advice:
    groups = decision.group(target.pods, samples, resource, target.now_s)
    weights = {meta.name(pod): 100 for pod in target.pods}
    desired = quantity.milli(goal["averageValue"])
    replicas, mean = decision.by_target(
        target.replicas, groups, samples, weights, desired, desired, target.tolerance
    )
    return Advice(replicas, name, {"averageValue": _format(mean, resource)})


def _by_value(name: str, goal: int, target: Target, value: int) -> Advice:
    if not target.pods and not target.tolerance.holds(value / goal):
        raise ValueError(f"no pod matches the selector {target.selector}")
    ready = sum(pods.phase(pod) == "Running" and pods.is_ready(pod) for pod in target.pods)
    replicas = decision.by_value(target.replicas, ready, value, goal, target.tolerance)
    return Advice(replicas, name, {"value": _format(value)})


def _by_share(name: str, goal: int, target: Target, value: int) -> Advice:
    replicas = decision.by_average_value(target.observed_replicas, value, goal, target.tolerance)
    share = math.ceil(value / max(1, target.observed_replicas))
    return Advice(replicas, name, {"averageValue": _format(share)})


def _request(pod: Object, resource: str, container: str) -> int:
    """Return a pod's or container's request. Raises ValueError if it has none."""
    spec, name = pod["spec"], meta.name(pod)
    if not container and _requests(spec):
        requests = pod_amounts.of_containers(spec, _requests) | _requests(spec)
        if resource not in requests:
            raise ValueError(f"missing pod-level request for {resource} in Pod {name}")
        return requests[resource] + quantity.milli((spec.get("overhead") or {}).get(resource, 0))
    running = [*spec["containers"], *pods.sidecars(pod)]
    measured = [each for each in running if container in ("", each["name"])]
    if not measured:
        raise ValueError(f"container {container} not found in Pod {name}")
    for each in measured:
        if resource not in _requests(each):
            raise ValueError(
                f"missing request for {resource} in container {each['name']} of Pod {name}"
            )
    return sum(_requests(each)[resource] for each in measured)


def _requests(holder: Object) -> dict[str, int]:
    requests = (holder.get("resources") or {}).get("requests") or {}
    return {resource: quantity.milli(amount) for resource, amount in requests.items()}


def _format(milli: int, resource: str = "") -> str:
    return quantity.format(milli * 10**6, binary=resource == "memory")
