"""Seeded scenarios for the binding, protection, expansion and attachment of volumes."""

from __future__ import annotations

import itertools
from typing import Any

from fuzz.controllers.scenarios.steps import (
    claim,
    disturb,
    improvise,
    template,
)
from fuzz.controllers.stage import Stage

from cluster.machinery import meta
from cluster.machinery.meta import Object

CLAIMS, VOLUMES = "persistentvolumeclaims", "persistentvolumes"
_ATTRIBUTES = "volumeattributesclasses"
_MODES = (["ReadWriteOnce"], ["ReadWriteOnce", "ReadWriteMany"])
_DRIVER = "csi.test"


async def create_volume(stage: Stage, name: str, size: int = 1, **spec: Any) -> None:
    defaults = {
        "storageClassName": stage.scoped("class"),
        "capacity": {"storage": f"{size}Gi"},
        "accessModes": _MODES[0],
    }
    if "csi" not in spec:
        defaults["nfs"] = {"server": "nfs.invalid", "path": "/"}
    await stage.create(VOLUMES, stage.scoped(name), defaults | spec)


async def create_attributes(stage: Stage, name: str, **metadata: Any) -> None:
    await stage.create(
        _ATTRIBUTES,
        stage.scoped(name),
        metadata=metadata,
        driverName=_DRIVER,
        parameters={"a": "b"},
    )


def pod_with_claim(name: str) -> Object:
    return template(volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": name}}])


async def volume(stage: Stage) -> None:
    """Keep at most one claim pending and all sizes distinct, so that no binding is a race."""
    storage_class, numbers = stage.scoped("class"), itertools.count()
    sizes = iter(stage.random.sample(range(1, 20), 19))
    mode = stage.pick("Immediate", "Immediate", "Immediate", "WaitForFirstConsumer")
    await stage.create("storageclasses", storage_class, provisioner=_DRIVER, volumeBindingMode=mode)

    def some(resource: str) -> str:
        return stage.pick(
            *sorted(map(meta.name, stage.objects(resource))) or [stage.scoped("none")]
        )

    async def add_volume() -> None:
        reserved = {"claimRef": {"namespace": stage.namespace, "name": some(CLAIMS)}}
        spec = stage.pick({}, {}, {"accessModes": _MODES[1]}, {"volumeMode": "Block"}, reserved)
        spec["persistentVolumeReclaimPolicy"] = stage.pick("Retain", "Delete")
        await create_volume(stage, f"v{next(numbers)}", next(sizes), **spec)

    async def add_claim() -> None:
        if pending := [c for c in stage.objects(CLAIMS) if c["status"]["phase"] == "Pending"]:
            await stage.delete(CLAIMS, meta.name(pending[0]))
            await stage.settle()
        spec = stage.pick({}, {}, {"accessModes": ["ReadWriteMany"]}, {"volumeName": some(VOLUMES)})
        await stage.create(
            CLAIMS, f"c{next(numbers)}", claim(storage_class, stage.pick(1, 8), **spec)
        )

    async def add_pod() -> None:
        if bound := [
            meta.name(c) for c in stage.objects(CLAIMS) if c["status"]["phase"] == "Bound"
        ]:
            await stage.create("pods", f"p{next(numbers)}", **pod_with_claim(min(bound)))

    async def free_volume() -> None:
        phases = {meta.name(each): each["status"]["phase"] for each in stage.objects(VOLUMES)}
        if released := [name for name, phase in phases.items() if phase in ("Released", "Failed")]:
            await stage.patch(VOLUMES, min(released), spec={"claimRef": None})

    for _ in range(3):
        await add_volume()
    await stage.settle()
    await add_claim()
    actions = [
        *[add_claim, add_pod, add_volume, lambda: stage.delete(CLAIMS, some(CLAIMS))] * 2,
        lambda: stage.delete(VOLUMES, some(VOLUMES)),
        disturb(stage, "delete", 0),
        free_volume,
    ]
    await improvise(stage, actions, refused=CLAIMS)


async def attachment(stage: Stage) -> None:
    """Move the users of a CSI volume between nodes. At most one node waits for the volume."""
    modes, numbers = stage.pick(*_MODES), itertools.count()
    await create_volume(
        stage, "v", csi={"driver": _DRIVER, "volumeHandle": stage.scoped("v")}, accessModes=modes
    )
    await stage.create(CLAIMS, "c", claim(stage.scoped("class")))
    await stage.settle()

    async def add_pod() -> None:
        if len(stage.objects("pods")) < 2:
            await stage.create("pods", f"p{next(numbers)}", **pod_with_claim("c"))
            await stage.settle()
            await stage.nodes.tick()

    await add_pod()
    await improvise(stage, [add_pod, disturb(stage, "delete", "force")])


async def ephemeral(stage: Stage) -> None:
    volumes = [{"name": "v", "ephemeral": {"volumeClaimTemplate": {"spec": claim("")}}}]
    names = ("p0", "p1", "p2")
    await stage.create("pods", "p0", **template(volumes=volumes))
    actions = [
        *[lambda: stage.create("pods", stage.pick(*names), **template(volumes=volumes))] * 2,
        lambda: stage.delete("pods", stage.pick(*names), stage.pick("Background", "Foreground")),
        lambda: stage.delete(CLAIMS, f"{stage.pick(*names)}-v"),
        disturb(stage, "force", 0),
    ]
    await improvise(stage, actions, refused=CLAIMS)


async def expansion(stage: Stage) -> None:
    """Grow a claim. The scenario plays the driver's resizer and the kubelet, one step at a time."""
    storage_class, sizes = stage.scoped("class"), itertools.count(2)
    await stage.create(
        "storageclasses", storage_class, provisioner=_DRIVER, allowVolumeExpansion=True
    )
    await create_volume(stage, "v", csi={"driver": _DRIVER, "volumeHandle": stage.scoped("v")})
    await stage.settle()
    await stage.create(CLAIMS, "c", claim(storage_class))
    await stage.settle()
    await stage.create("resourcequotas", "app", {"hard": {"requests.storage": "4Gi"}})

    def requested() -> Object:
        return stage.objects(CLAIMS)[0]["spec"]["resources"]["requests"]

    async def grow() -> None:
        resources = {"requests": {"storage": f"{next(sizes)}Gi"}}
        await stage.patch(CLAIMS, "c", spec={"resources": resources})

    actions = [
        *(grow, grow, grow),
        lambda: stage.patch(CLAIMS, "c", status={"allocatedResources": requested()}),
        lambda: stage.patch(VOLUMES, stage.scoped("v"), spec={"capacity": requested()}),
        lambda: stage.patch(CLAIMS, "c", status={"capacity": requested()}),
        lambda: stage.patch(
            "storageclasses", storage_class, allowVolumeExpansion=stage.pick(True, False)
        ),
    ]
    await improvise(stage, actions, refused=CLAIMS)


async def attributes(stage: Stage) -> None:
    """Delete VolumeAttributesClasses while a claim and its volume move from one to another."""
    names = ("a", "b", "c")
    for name in names:
        await create_attributes(stage, name)
    first = {"volumeAttributesClassName": stage.scoped("a")}
    source = {"driver": _DRIVER, "volumeHandle": stage.scoped("v")}
    await create_volume(stage, "v", csi=source, **first)
    await stage.create(CLAIMS, "c", claim(stage.scoped("class"), **first))

    def some() -> str:
        return stage.scoped(stage.pick(*names))

    async def begin_modification() -> None:
        modification = {"targetVolumeAttributesClassName": some(), "status": "InProgress"}
        await stage.patch(
            CLAIMS, "c", status={"modifyVolumeStatus": stage.pick(modification, None)}
        )

    actions = [
        *[lambda: stage.delete(_ATTRIBUTES, some())] * 3,
        lambda: stage.patch(CLAIMS, "c", spec={"volumeAttributesClassName": some()}),
        lambda: stage.patch(CLAIMS, "c", status={"currentVolumeAttributesClassName": some()}),
        lambda: stage.patch(VOLUMES, stage.scoped("v"), spec={"volumeAttributesClassName": some()}),
        begin_modification,
    ]
    await improvise(stage, actions, refused=CLAIMS)
    await stage.delete(CLAIMS, "c")
    await stage.settle()
    await stage.delete(VOLUMES, stage.scoped("v"))


FAMILIES = (volume, attachment, ephemeral, expansion, attributes)
