"""The manifests, actions and faults that the families of scenarios share."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from fuzz.controllers import view
from fuzz.controllers.stage import Stage

from cluster.client import pods as pod_requests
from cluster.machinery import meta
from cluster.machinery.meta import Object

Action = Callable[[], Awaitable[None]]
LABELS = {"app": "a"}
SELECTOR = {"matchLabels": LABELS}
NEVER_S = 100_000
FAULT_CHANCE = 0.4
RETRY_S = 30.0


def template(image: str = "v1", container: Object | None = None, **spec: Any) -> Object:
    """Return a template whose pods leave an unreachable node after a few seconds."""
    tolerations = [
        {
            "key": f"node.kubernetes.io/{key}",
            "operator": "Exists",
            "effect": "NoExecute",
            "tolerationSeconds": seconds,
        }
        for key, seconds in (("unreachable", 5), ("not-ready", NEVER_S))
    ]
    defaults = {
        "containers": [{"name": "c", "image": image, **(container or {})}],
        "tolerations": tolerations,
        "automountServiceAccountToken": False,
        "terminationGracePeriodSeconds": NEVER_S,
    }
    return {"metadata": {"labels": LABELS}, "spec": defaults | spec}


def workload(replicas: int, **spec: Any) -> Object:
    return {"replicas": replicas, "selector": SELECTOR, "template": template(), **spec}


def claim(storage_class: str, size: int = 1, **spec: Any) -> Object:
    requests = {"requests": {"storage": f"{size}Gi"}}
    return {
        "storageClassName": storage_class,
        "accessModes": ["ReadWriteOnce"],
        "resources": requests,
        **spec,
    }


async def set_image(stage: Stage, resource: str, image: str = "") -> None:
    image = image or stage.pick("v1", "v2", "v3", "v4", "bad")
    patch = {"spec": {"template": {"spec": {"containers": [{"name": "c", "image": image}]}}}}
    await stage.send(
        f"set image {image}", stage.client.patch(resource, "app", patch, stage.namespace)
    )


def change(stage: Stage, resource: str, field: str, *values: Any) -> Action:
    """Return an action that sets a field in the spec of `app` to one of the values."""
    return lambda: stage.patch(resource, "app", spec={field: stage.pick(*values)})


def disturb(stage: Stage, *ways: str | int) -> Action:
    """Return an action that affects a running pod in one of these ways, or with an exit code."""

    async def act() -> None:
        if running := stage.nodes.running():
            pod, way = stage.pick(*running), stage.pick(*ways)
            verb = f"exit {way} in" if isinstance(way, int) else way
            await stage.send(
                f"{verb} pod {view.annotation(pod, view.SERIAL)}".strip(), _disturb(stage, pod, way)
            )

    return act


async def _disturb(stage: Stage, pod: Object, way: str | int) -> None:
    match way:
        case "delete" | "force":
            await stage.nodes.delete_pod(pod, 0 if way == "force" else None)
        case "toggle":
            await stage.nodes.set_status(pod, ready=not meta.condition_is(pod, "Ready"))
        case "restart":
            count = pod["status"]["containerStatuses"][0]["restartCount"]
            await stage.nodes.set_status(pod, ready=True, restarts=count + 1)
        case "evict":
            await pod_requests.evict(stage.client, meta.name(pod), stage.namespace)
        case "relabel":
            labels = {"app": "b" if pod["metadata"]["labels"]["app"] == "a" else "a"}
            await stage.client.patch(
                "pods", meta.name(pod), {"metadata": {"labels": labels}}, stage.namespace
            )
        case int():
            await stage.nodes.set_status(pod, exit_code=way)


async def refuse(stage: Stage, resource: str = "pods") -> None:
    stage.refused_since_s = stage.client.seams.clock.now()
    await stage.create("resourcequotas", "refusal", {"hard": {f"count/{resource}": "0"}})
    await stage.settle()


async def allow(stage: Stage) -> None:
    await stage.delete("resourcequotas", "refusal")
    stage.refused_for_s = stage.client.seams.clock.now() - stage.refused_since_s
    await stage.settle(RETRY_S)


async def lose_node(stage: Stage) -> None:
    nodes = stage.nodes
    name = nodes.choose()
    await nodes.lose(name)
    await stage.pick(nodes.remove, nodes.recover, nodes.retire)(name)


async def improvise(
    stage: Stage, actions: Sequence[Action], refused: str = "pods", count: int = 8
) -> None:
    """Perform random actions. Each of the three faults may precede any one of them."""
    restart_at, loss_at, refusal_at = (
        stage.random.randrange(count) if stage.random.random() < FAULT_CHANCE else None
        for _ in range(3)
    )

    async def act() -> None:
        await stage.pick(*actions)()
        await stage.settle()

    await stage.settle()
    await stage.nodes.tick()
    for number in range(count):
        if number == restart_at:
            await stage.restart_leader()
        if number == loss_at:
            await lose_node(stage)
        if number == refusal_at:
            await refuse(stage, refused)
            await act()
            await act()
            await allow(stage)
        else:
            await act()
        if stage.pick(True, False):
            await stage.nodes.tick()
