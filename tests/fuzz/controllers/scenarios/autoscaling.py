"""Seeded scenarios for HorizontalPodAutoscalers."""

from __future__ import annotations

from typing import Any

from fuzz.controllers import view
from fuzz.controllers.scenarios.steps import (
    change,
    disturb,
    improvise,
    template,
    workload,
)
from fuzz.controllers.stage import Stage

from cluster.machinery.meta import Object

AUTOSCALERS = "horizontalpodautoscalers"
REQUESTS = {"resources": {"requests": {"cpu": "200m", "memory": "200Mi"}}}
UTILIZATION = {"type": "Utilization", "averageUtilization": 50}
AVERAGE = {"type": "AverageValue", "averageValue": "100m"}
VALUE = {"type": "Value", "value": "100m"}
RATE = {"name": "rate"}


def metric(kind: str, target: Object, **source: Any) -> Object:
    return {"type": kind, kind[0].lower() + kind[1:]: {"target": target, **source}}


CPU = metric("Resource", UTILIZATION, name="cpu")
MEMORY = metric("Resource", AVERAGE | {"averageValue": "100Mi"}, name="memory")
_INGRESS = {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "name": "app"}
_METRICS = (
    CPU,
    MEMORY,
    metric("ContainerResource", UTILIZATION, name="memory", container="c"),
    metric("Pods", AVERAGE, metric=RATE),
    metric("Object", VALUE, metric=RATE, describedObject=_INGRESS),
    metric("Object", AVERAGE, metric=RATE, describedObject={"kind": "Namespace", "name": "app"}),
    metric("External", VALUE, metric=RATE),
    metric("External", AVERAGE | {"averageValue": "30m"}, metric=RATE),
)


async def start_target(stage: Stage, replicas: int, pods: Object | None = None) -> None:
    spec = workload(replicas, template=pods or template(container=REQUESTS))
    await stage.create("replicasets", "app", spec)
    await stage.settle()
    await stage.nodes.tick()
    stage.reaction_s = 24.0  # A size can take several periods to converge.


async def autoscale(
    stage: Stage, *metrics: Object, name: str = "app", version: str = "v1", **spec: Any
) -> None:
    target = {"apiVersion": f"apps/{version}", "kind": "ReplicaSet", "name": "app"}
    defaults = {"scaleTargetRef": target, "maxReplicas": 8, "metrics": list(metrics)}
    await stage.create(AUTOSCALERS, name, defaults | spec)
    await stage.settle()


def set_load(stage: Stage, **load: int | None) -> None:
    stage.load |= load
    stage.log(f"load {view.text(load)}")


def _rules(stage: Stage) -> Object:
    """Choose the rules for one direction. No window or period expires during a scenario."""
    policies = [
        {"type": "Pods", "value": stage.pick(1, 4), "periodSeconds": 1800},
        {"type": "Percent", "value": stage.pick(30, 100), "periodSeconds": 1800},
    ]
    return {
        "stabilizationWindowSeconds": stage.pick(0, 0, 3600),
        "selectPolicy": stage.pick("Max", "Max", "Max", "Min", "Min", "Disabled"),
        "tolerance": stage.pick(None, "0.01", "0.5"),
        "policies": policies,
    }


async def autoscaler(stage: Stage) -> None:
    async def change_load() -> None:
        values = (None, 20, 60, 95, 100, 108, 140, 250)
        load = {name: stage.pick(*values) for name in ("cpu", "memory", "rate")}
        set_load(stage, **load, unmeasured=stage.pick(None, None, 2, 3))

    await start_target(stage, stage.pick(3, 4))
    await change_load()
    behavior = {"scaleUp": _rules(stage), "scaleDown": _rules(stage)}
    await autoscale(stage, *stage.random.sample(_METRICS, stage.pick(1, 2)), behavior=behavior)
    actions = [
        *[change_load] * 5,
        disturb(stage, "toggle"),
        change(stage, AUTOSCALERS, "minReplicas", 1, 2, 4),
        change(stage, AUTOSCALERS, "maxReplicas", 4, 6),
    ]
    await improvise(stage, actions, count=5)


FAMILIES = (autoscaler,)
