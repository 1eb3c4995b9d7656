"""Seeded scenarios for nodes, quotas, device claims and garbage collection."""

from __future__ import annotations

import itertools

from fuzz.controllers import view
from fuzz.controllers.scenarios.steps import (
    NEVER_S,
    change,
    claim,
    disturb,
    improvise,
    template,
)
from fuzz.controllers.scenarios.storage import CLAIMS, create_attributes
from fuzz.controllers.stage import Stage

from cluster.machinery import meta
from cluster.machinery.meta import Object

_HOLD = "example.com/hold"
_TOLERATE = {"key": "t", "operator": "Exists", "effect": "NoExecute"}
_TOLERATIONS = (
    _TOLERATE,
    _TOLERATE | {"tolerationSeconds": 0},
    _TOLERATE | {"tolerationSeconds": NEVER_S},
    _TOLERATE | {"operator": "Equal", "value": "a"},
    {"operator": "Exists"},
)


async def node(stage: Stage) -> None:
    nodes, numbers = stage.nodes, itertools.count()

    async def add_pod() -> None:
        pod = template()
        pod["spec"]["tolerations"][:0] = stage.random.sample(_TOLERATIONS, stage.pick(0, 1, 2))
        await stage.create("pods", f"p{next(numbers)}", **pod)

    async def taint() -> None:
        effect = stage.pick("NoExecute", "NoExecute", "NoSchedule")
        taints = [{"key": "t", "value": stage.pick("a", "b"), "effect": effect}]
        name = nodes.choose()
        await nodes.change(name, spec={"taints": taints})
        await stage.settle()
        await nodes.change(name, spec={"taints": None})

    async def report() -> None:
        kind = stage.pick("MemoryPressure", "DiskPressure", "PIDPressure", "NetworkUnavailable")
        condition = {"type": kind, "status": stage.pick("True", "True", "False")}
        await stage.send(f"report {view.text(condition)}", nodes.report(nodes.choose(), condition))

    async def fail_briefly() -> None:
        name = nodes.choose()
        for status in ("False", "True"):
            await stage.send(
                f"report Ready={status}", nodes.report(name, {"type": "Ready", "status": status})
            )
            await stage.settle(12)

    for _ in range(5):
        await add_pod()
    actions = [
        *(taint, taint, taint, report, add_pod, fail_briefly),
        disturb(stage, 0),
        lambda: nodes.change(nodes.choose(), spec={"unschedulable": stage.pick(True, False)}),
        lambda: nodes.change(
            nodes.choose(),
            metadata={"labels": {"kubernetes.io/os": stage.pick("linux", "windows")}},
        ),
    ]
    await improvise(stage, actions)


async def quota(stage: Stage) -> None:
    numbers = itertools.count()
    scopes = stage.pick([], [], ["NotTerminating"], ["Terminating"], ["NotBestEffort"])
    hard = {"pods": "4", "requests.cpu": "1", "requests.memory": "1Gi"}
    if not scopes:
        hard |= {"requests.storage": "5Gi", CLAIMS: "2"}

    async def add_pod() -> None:
        requests = {"cpu": stage.pick("100m", "400m"), "memory": stage.pick("128Mi", "512Mi")}
        pod = template(
            container={"resources": {"requests": requests}},
            activeDeadlineSeconds=stage.pick(None, NEVER_S),
        )
        await stage.create("pods", f"p{next(numbers)}", **pod)

    await add_pod()
    await stage.settle()
    await stage.create("resourcequotas", "app", {"hard": hard, "scopes": scopes})
    actions = [
        *[add_pod, add_pod, disturb(stage, "delete", "force", 0, 1)] * 2,
        lambda: stage.create(CLAIMS, stage.pick("a", "b", "c"), claim("", stage.pick(1, 3))),
        lambda: stage.delete(CLAIMS, stage.pick("a", "b", "c")),
        change(stage, "resourcequotas", "hard", {"pods": "1"}, {"pods": "6"}),
    ]
    await improvise(stage, actions)


async def devices(stage: Stage) -> None:
    """Create claims from a template, and allocate them as a scheduler would."""
    numbers = itertools.count()
    spec = {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "gpu"}}]}}
    await stage.create("resourceclaimtemplates", "app", {"spec": spec})

    async def add_pod() -> None:
        pod = template(resourceClaims=[{"name": "gpu", "resourceClaimTemplateName": "app"}])
        await stage.create("pods", f"p{next(numbers)}", **pod)

    async def allocate() -> None:
        free = [each for each in stage.objects("resourceclaims") if not each.get("status")]
        for each in sorted(free, key=meta.name)[:1]:
            owner = meta.controller_of(each)
            result = {"request": "r", "driver": "gpu.test", "pool": "p", "device": owner["name"]}
            status = {
                "allocation": {"devices": {"results": [result]}},
                "reservedFor": [{"resource": "pods", "name": owner["name"], "uid": owner["uid"]}],
            }
            if stage.pick(True, False):
                del status["reservedFor"]  # The controller reserves the claim of a bound pod.
            patch = {
                "metadata": {"finalizers": ["resource.kubernetes.io/delete-protection"]},
                "status": status,
            }
            for part in ("", "status"):
                await stage.client.patch(
                    "resourceclaims", meta.name(each), patch, stage.namespace, subresource=part
                )
            stage.log(f"allocate the claim of {owner['name']}")

    await add_pod()
    actions = [add_pod, allocate, disturb(stage, "delete", "force", 0, 1)]
    await improvise(stage, actions, refused="resourceclaims.resource.k8s.io")


async def ownership(stage: Stage) -> None:
    """Build and delete a graph of PodTemplates, on which only the garbage collector acts."""
    numbers = itertools.count()

    def existing() -> list[Object]:
        return sorted(stage.objects("podtemplates"), key=meta.name)

    async def add() -> None:
        alive = [each for each in existing() if not view.is_deleting(each)]
        owners = stage.random.sample(alive, min(len(alive), stage.pick(1, 1, 2)))
        references = [
            meta.owner_reference(owner, controller=False)
            | {"blockOwnerDeletion": stage.pick(True, False)}
            for owner in owners
        ]
        metadata = {"ownerReferences": references, "finalizers": stage.pick([], [], [_HOLD])}
        await stage.create(
            "podtemplates", f"t{next(numbers)}", metadata=metadata, template=template()
        )
        stage.log(f"owned by {view.text([*map(meta.name, owners)])}")

    async def delete() -> None:
        if names := [meta.name(each) for each in existing() if not view.is_deleting(each)]:
            await stage.delete(
                "podtemplates", stage.pick(*names), stage.pick("Orphan", "Background", "Foreground")
            )

    async def release() -> bool:
        held = next((each for each in existing() if _HOLD in meta.finalizers(each)), None)
        if held:
            others = [name for name in meta.finalizers(held) if name != _HOLD]
            await stage.patch("podtemplates", meta.name(held), metadata={"finalizers": others})
            await stage.settle()
        return held is not None

    for _ in range(5):
        await add()
        await stage.settle()
    await improvise(stage, [add, add, delete, delete, release])
    while await release():
        pass


async def references(stage: Stage) -> None:
    """Create dependents whose references have the right UID, but a wrong name, kind or scope."""
    numbers = itertools.count()
    await stage.create("podtemplates", "owner", template=template())
    await stage.settle()
    (owner,) = stage.objects("podtemplates")
    local = meta.owner_reference(owner, controller=False)
    account = await stage.client.get("serviceaccounts", "default", "default")
    choices = {
        "valid": local,
        "misnamed": local | {"name": "other"},
        "mistyped": local | {"kind": "Secret"},
        "foreign": meta.owner_reference(account, controller=False),
    }

    async def add() -> None:
        # Upstream warns only if the first invalid reference is the foreign one.
        names = [*stage.pick([], ["foreign"]), stage.pick("valid", "misnamed", "mistyped")]
        metadata = {"ownerReferences": [choices[name] for name in names]}
        name = "-".join([*names, str(next(numbers))])
        await stage.create("podtemplates", name, metadata=metadata, template=template())

    async def add_cluster_scoped() -> None:
        await create_attributes(stage, f"a{next(numbers)}", ownerReferences=[local])

    await improvise(stage, [add, add, add, add_cluster_scoped])
    await stage.delete("podtemplates", "owner")


async def ipam(stage: Stage) -> None:
    """Add and delete nodes. Six have pod CIDRs, and at most one more waits for a free CIDR."""
    nodes = stage.nodes
    for _ in range(12):
        action = stage.pick("add", "add", "add", "add", "delete", "delete", "restart")
        if action == "restart":
            await stage.restart_leader()
        elif len(nodes.alive) == 1 or (action == "add" and len(nodes.alive) < 7):
            await nodes.add()
        else:
            name = nodes.choose()
            nodes.alive.remove(name)
            await stage.send("delete a node", stage.client.delete("nodes", name))
        await stage.settle()


async def devicetaints(stage: Stage) -> None:
    """Taint the devices of a pool while pods use them."""
    numbers, pool, names = itertools.count(), stage.scoped("pool"), ("d0", "d1")
    spec = {
        "driver": "gpu.test",
        "allNodes": True,
        "pool": {"name": pool, "generation": 1, "resourceSliceCount": 1},
        "devices": [{"name": name} for name in names],
    }
    await stage.create("resourceslices", pool, spec)

    async def add_pod() -> None:
        name = f"p{next(numbers)}"
        request = {"name": "r", "exactly": {"deviceClassName": "gpu"}}
        await stage.create("resourceclaims", name, {"devices": {"requests": [request]}})
        # A toleration without an effect is a documented difference.
        tolerations = stage.random.sample(_TOLERATIONS[:-1], stage.pick(0, 1, 2))
        result = {"request": "r", "driver": "gpu.test", "pool": pool, "device": stage.pick(*names)}
        allocation = {"devices": {"results": [result | {"tolerations": tolerations}]}}
        await stage.patch("resourceclaims", name, status={"allocation": allocation})
        pod = template(resourceClaims=[{"name": "gpu", "resourceClaimName": name}])
        await stage.create("pods", name, **pod)

    async def taint() -> None:
        effect = stage.pick("NoExecute", "NoExecute", "NoSchedule", "None")
        taints = [{"key": "t", "value": stage.pick("a", "b"), "effect": effect}]
        tainted = [{"name": name, "taints": stage.pick(taints, [])} for name in names]
        await stage.patch("resourceslices", pool, spec={"devices": tainted})

    for _ in range(4):
        await add_pod()
    # No pod exits: upstream reserves and releases the claim of a finished pod in an endless loop
    # unless the scheduler has allocated the claim.
    await improvise(stage, [taint, taint, add_pod, disturb(stage, "delete", "force")])


FAMILIES = (node, ipam, quota, devices, devicetaints, ownership, references)
