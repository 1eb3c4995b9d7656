"""Seeded scenarios for Endpoints, EndpointSlices and their mirroring."""

from __future__ import annotations

import itertools

from fuzz.controllers import view
from fuzz.controllers.scenarios.steps import (
    LABELS,
    Action,
    change,
    disturb,
    improvise,
    template,
)
from fuzz.controllers.stage import Stage

from cluster.machinery.meta import Object

_PORTS = (
    [{"name": "a", "port": 80}],
    [{"name": "a", "port": 80, "targetPort": "web"}],
    [{"name": "a", "port": 80, "targetPort": "web"}, {"name": "b", "port": 81, "targetPort": 90}],
)
_TOPOLOGY_MODES = (
    "service.kubernetes.io/topology-mode",
    "service.kubernetes.io/topology-aware-hints",
)
_SLICES = "endpointslices.discovery.k8s.io"


async def service(stage: Stage) -> None:
    numbers = itertools.count()

    async def add_pod() -> None:
        name, port = f"p{next(numbers)}", stage.pick(None, 8080, 8080, 9090)
        container = {"ports": [{"name": "web", "containerPort": port}]} if port else None
        pod = template(container=container, hostname=name, subdomain=stage.pick("app", "other"))
        await stage.create("pods", name, **pod)

    spec = {"selector": LABELS, "ports": stage.pick(*_PORTS), "clusterIP": stage.pick("", "None")}
    await stage.create("services", "app", spec)
    for _ in range(3):
        await add_pod()
    actions = [
        *[add_pod, disturb(stage, "delete", "toggle", "toggle", "relabel", 0)] * 2,
        change(stage, "services", "ports", *_PORTS),
        change(stage, "services", "publishNotReadyAddresses", True, False),
        change(stage, "services", "trafficDistribution", None, "PreferSameZone", "PreferSameNode"),
        lambda: stage.patch(
            "services", "app", metadata={"labels": {"tier": stage.pick("a", None)}}
        ),
    ]
    await improvise(stage, actions)


async def mirroring(stage: Stage) -> None:
    def subset(number: int) -> Object:
        first, second = stage.random.sample(
            (f"10.{number}.0.1", f"10.{number}.0.2", f"fd00::{number}"), 2
        )
        return {
            "addresses": [{"ip": first, "hostname": stage.pick("", "h")}],
            "notReadyAddresses": stage.pick([], [{"ip": second}]),
            "ports": [{"name": "a", "port": stage.pick(80, 81)}],
        }

    async def create() -> None:
        await stage.create("services", "app", {"ports": _PORTS[0], "clusterIP": "None"})
        await stage.create("endpoints", "app", subsets=[subset(1)])

    async def recreate() -> None:
        await stage.delete(stage.pick("services", "endpoints"), "app")
        await stage.settle()
        await create()

    def mark(part: str, key: str) -> Action:
        return lambda: stage.patch(
            "endpoints", "app", metadata={part: {key: stage.pick("true", None)}}
        )

    await create()
    actions = [
        *[lambda: stage.patch("endpoints", "app", subsets=[*map(subset, stage.pick([1], [1, 2]))])]
        * 2,
        mark("labels", "endpointslice.kubernetes.io/skip-mirror"),
        mark("labels", "tier"),
        mark("annotations", "note"),
        recreate,
    ]
    await improvise(stage, actions, refused=_SLICES)


async def hints(stage: Stage) -> None:
    """Spread endpoints over zones whose CPUs differ, so that no two zones tie for an endpoint."""
    numbers = itertools.count()
    for name, cpus in zip(stage.nodes.alive, stage.random.sample((7, 11, 17, 29), 3), strict=True):
        await stage.patch("nodes", name, status={"allocatable": {"cpu": str(cpus)}})
        # Upstream recounts the CPUs only if a node's zone or readiness changes.
        labels = {"topology.kubernetes.io/zone": f"cpus{cpus}"}
        await stage.patch("nodes", name, metadata={"labels": labels})

    async def add_pods(count: int = 2) -> None:
        for _ in range(count):
            await stage.create("pods", f"p{next(numbers)}", **template())

    async def set_mode() -> None:
        annotations = dict.fromkeys(_TOPOLOGY_MODES)
        annotations[stage.pick(*_TOPOLOGY_MODES)] = stage.pick("Auto", "auto", "Disabled", None)
        await stage.patch("services", "app", metadata={"annotations": annotations})

    metadata = {"labels": {view.INTERCHANGEABLE: ""}, "annotations": {_TOPOLOGY_MODES[0]: "Auto"}}
    spec = {"selector": LABELS, "ports": _PORTS[0]}
    await stage.create("services", "app", spec, metadata=metadata)
    await add_pods(stage.pick(5, 8, 12))
    actions = [
        *[add_pods, disturb(stage, "delete", "toggle", "relabel")] * 2,
        set_mode,
        change(stage, "services", "trafficDistribution", None, "PreferSameZone"),
    ]
    await improvise(stage, actions)


FAMILIES = (service, mirroring, hints)
