"""Seeded scenarios for the controllers of long-running pods, and for their budgets."""

from __future__ import annotations

from typing import Any

from fuzz.controllers.scenarios.steps import (
    LABELS,
    NEVER_S,
    SELECTOR,
    change,
    claim,
    disturb,
    improvise,
    set_image,
    template,
    workload,
)
from fuzz.controllers.stage import Stage

from cluster.machinery.meta import Object


async def deployment(stage: Stage) -> None:
    surge, unavailable = stage.pick((0, 1), (1, 0), (2, 1), ("25%", "25%"), ("50%", 0), (0, "50%"))
    rolling = {"rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}
    spec = workload(
        stage.pick(2, 3, 5),
        strategy=stage.pick(rolling, rolling, rolling, {"type": "Recreate"}),
        revisionHistoryLimit=stage.pick(0, 1, 10),
        progressDeadlineSeconds=NEVER_S,
    )
    await stage.create("deployments", "app", spec)
    actions = [
        *[lambda: set_image(stage, "deployments")] * 3,
        change(stage, "deployments", "replicas", 0, 1, 3, 4, 6),
        change(stage, "deployments", "paused", True, False, False),
        disturb(stage, "delete", "toggle", 1),
    ]
    await improvise(stage, actions)


async def replicaset(stage: Stage) -> None:
    resource, selector = stage.pick(("replicasets", SELECTOR), ("replicationcontrollers", LABELS))
    spec = workload(stage.pick(1, 3), selector=selector)

    async def recreate() -> None:
        await stage.delete(resource, "app", stage.pick("Orphan", "Background", "Foreground"))
        await stage.settle()
        await stage.nodes.tick()
        await stage.create(resource, "app", spec)

    await stage.create(resource, "app", spec)
    actions = [
        *[change(stage, resource, "replicas", 0, 1, 2, 4)] * 2,
        *[disturb(stage, "delete", "force", "toggle", "relabel", 0, 1)] * 3,
        change(stage, resource, "minReadySeconds", 0, NEVER_S),
        recreate,
    ]
    await improvise(stage, actions)


async def statefulset(stage: Stage) -> None:
    partitions = [{"type": "RollingUpdate", "rollingUpdate": {"partition": n}} for n in range(3)]
    spec = workload(stage.pick(2, 3), serviceName="app", revisionHistoryLimit=stage.pick(1, 10))
    spec["podManagementPolicy"] = stage.pick("OrderedReady", "Parallel")
    spec["updateStrategy"] = stage.pick(*partitions, {"type": "OnDelete"})
    if stage.pick(True, False):
        spec["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim("")}]
        policy = {when: stage.pick("Retain", "Delete") for when in ("whenDeleted", "whenScaled")}
        spec["persistentVolumeClaimRetentionPolicy"] = policy
    await stage.create("statefulsets", "app", spec)
    await stage.settle()
    await stage.nodes.tick()
    actions = [
        *[lambda: set_image(stage, "statefulsets")] * 2,
        *[disturb(stage, "delete", "force", "toggle", 0, 1)] * 2,
        change(stage, "statefulsets", "replicas", 0, 1, 2, 4),
        change(stage, "statefulsets", "updateStrategy", *partitions),
        change(stage, "statefulsets", "ordinals", {"start": 0}, {"start": 1}),
    ]
    await improvise(stage, actions)


def daemon_spec(stage: Stage, **spec: Any) -> Object:
    """Return a DaemonSet's spec for the scenario's nodes, except those in the pool `off`."""
    expressions = [
        {"key": "topology.kubernetes.io/region", "operator": "In", "values": [stage.namespace]},
        {"key": "pool", "operator": "NotIn", "values": ["off"]},
    ]
    required = {"nodeSelectorTerms": [{"matchExpressions": expressions}]}
    affinity = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": required}}
    return {"selector": SELECTOR, "template": template(affinity=affinity), **spec}


async def daemonset(stage: Stage) -> None:
    surge, unavailable = stage.pick((0, 1), (0, "50%"), (1, 0), ("50%", 0))
    strategy = {
        "type": stage.pick("RollingUpdate", "RollingUpdate", "RollingUpdate", "OnDelete"),
        "rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable},
    }
    spec = daemon_spec(stage, updateStrategy=strategy, revisionHistoryLimit=stage.pick(1, 10))
    await stage.create("daemonsets", "app", spec)
    nodes = stage.nodes
    actions = [
        *[lambda: set_image(stage, "daemonsets")] * 3,
        *[disturb(stage, "delete", "toggle", 0, 1)] * 2,
        lambda: nodes.change(
            nodes.choose(), metadata={"labels": {"pool": stage.pick("off", None)}}
        ),
        nodes.add,
    ]
    await improvise(stage, actions)


async def budget(stage: Stage) -> None:
    resource = stage.pick("deployments", "replicasets", "statefulsets")
    extras = {
        "deployments": {"progressDeadlineSeconds": NEVER_S},
        "statefulsets": {"podManagementPolicy": "Parallel"},
    }
    await stage.create(resource, "app", workload(stage.pick(3, 4), **extras.get(resource, {})))
    await stage.settle()

    def bound() -> Object:
        fields = ("minAvailable", "maxUnavailable")
        return dict.fromkeys(fields) | {stage.pick(*fields): stage.pick(0, 1, 2, "34%", "100%")}

    policy = stage.pick("IfHealthyBudget", "AlwaysAllow")
    spec = {"selector": SELECTOR, "unhealthyPodEvictionPolicy": policy, **bound()}
    await stage.create("poddisruptionbudgets", "app", spec)
    actions = [
        *[disturb(stage, "evict", "evict", "toggle", "delete")] * 4,
        lambda: stage.patch("poddisruptionbudgets", "app", spec=bound()),
        lambda: stage.create("pods", "bare", **template()),
    ]
    await improvise(stage, actions)


FAMILIES = (deployment, replicaset, statefulset, daemonset, budget)
