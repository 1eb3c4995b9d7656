"""Scripted scenarios for the rules that seeded scenarios rarely or never reach."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from fuzz.controllers.nodes import COLLECTION_S
from fuzz.controllers.scenarios.autoscaling import (
    AVERAGE,
    CPU,
    MEMORY,
    RATE,
    REQUESTS,
    VALUE,
    autoscale,
    metric,
    set_load,
    start_target,
)
from fuzz.controllers.scenarios.batch import IGNORE_DISRUPTIONS
from fuzz.controllers.scenarios.steps import (
    LABELS,
    NEVER_S,
    SELECTOR,
    allow,
    claim,
    disturb,
    refuse,
    set_image,
    template,
    workload,
)
from fuzz.controllers.scenarios.storage import CLAIMS, VOLUMES, create_volume, pod_with_claim
from fuzz.controllers.scenarios.workloads import daemon_spec
from fuzz.controllers.stage import Stage

from cluster.machinery import meta
from cluster.machinery.meta import Object

Scenario = Callable[[Stage], Awaitable[None]]
SCENARIOS: dict[str, Scenario] = {}
_NO_WINDOW = {"scaleDown": {"stabilizationWindowSeconds": 0}}


def scenario(function: Scenario) -> Scenario:
    SCENARIOS[function.__name__.replace("_", "-")] = function
    return function


async def _start(stage: Stage, resource: str, spec: Object, **fields: Any) -> None:
    await stage.create(resource, "app", spec, **fields)
    await stage.settle()
    await stage.nodes.tick()


async def _patch(stage: Stage, resource: str, name: str = "app", **patch: Any) -> None:
    await stage.patch(resource, name, **patch)
    await stage.settle()


@scenario
async def job_replaces_pods_that_no_kubelet_finishes(stage: Stage) -> None:
    policy = {"rules": [IGNORE_DISRUPTIONS]}
    await _start(
        stage, "jobs", {"template": template(restartPolicy="Never"), "podFailurePolicy": policy}
    )
    node = stage.nodes.running()[0]["spec"]["nodeName"]
    await stage.nodes.lose(node)
    await stage.nodes.remove(node)
    await stage.send(
        "delete the unscheduled pod", stage.client.delete_collection("pods", stage.namespace)
    )
    await stage.settle(COLLECTION_S)


@scenario
async def indexed_job_shrinks_and_is_suspended(stage: Stage) -> None:
    pods = template(restartPolicy="Never", hostname="overridden")
    await _start(
        stage,
        "jobs",
        {"completionMode": "Indexed", "completions": 3, "parallelism": 3, "template": pods},
    )
    await stage.send(
        "finish index 2", stage.nodes.set_status(stage.nodes.running()[2], exit_code=0)
    )
    await stage.settle()
    await _patch(stage, "jobs", spec={"completions": 2, "parallelism": 2})
    await _patch(stage, "jobs", spec={"suspend": True})


@scenario
async def job_counts_an_adopted_pod_and_restarts(stage: Stage) -> None:
    pods = template(restartPolicy="OnFailure")
    await _start(stage, "pods", **pods)
    spec = {"manualSelector": True, "selector": SELECTOR, "completions": 2, "backoffLimit": 1}
    await _start(stage, "jobs", spec | {"template": pods})
    for way in (0, "restart"):
        await disturb(stage, way)()
        await stage.settle()
        await stage.nodes.tick()


@scenario
async def autoscaler_windows_start_at_the_current_size(stage: Stage) -> None:
    await start_target(stage, 3)
    set_load(stage, cpu=10)
    await autoscale(stage, CPU)
    await stage.restart_leader()
    await _patch(
        stage,
        "horizontalpodautoscalers",
        spec={"behavior": {"scaleUp": {"stabilizationWindowSeconds": 3600}}},
    )
    set_load(stage, cpu=200)
    await stage.settle()
    await stage.restart_leader()


@scenario
async def autoscaler_accepts_unusual_specs(stage: Stage) -> None:
    await start_target(stage, 2, template(**REQUESTS))
    set_load(stage, cpu=200, rate=150)
    mistyped = metric("Resource", AVERAGE | {"type": "Utilization"}, name="cpu")
    unversioned = metric(
        "Object", VALUE, metric=RATE, describedObject={"kind": "Service", "name": "app"}
    )
    await autoscale(
        stage, CPU, mistyped, unversioned, metric("Pods", AVERAGE, metric=RATE), version="v1beta2"
    )


@scenario
async def autoscaler_value_counts_ready_pods(stage: Stage) -> None:
    await start_target(stage, 2)
    await disturb(stage, "toggle")()
    await stage.settle()
    set_load(stage, rate=200)
    await autoscale(stage, metric("External", VALUE, metric=RATE))
    await autoscale(stage, CPU, name="rival")


@scenario
async def autoscaler_lacks_samples(stage: Stage) -> None:
    await start_target(stage, 2)
    set_load(stage, cpu=100, memory=100, unmeasured=1)
    await autoscale(stage, CPU, MEMORY, behavior=_NO_WINDOW)
    for name in ("cpu", "memory"):
        set_load(stage, **{name: None})
        await stage.settle()


@scenario
async def partition_protects_deleted_pods(stage: Stage) -> None:
    strategy = {"rollingUpdate": {"partition": 2}}
    await _start(
        stage, "statefulsets", workload(3, updateStrategy=strategy, podManagementPolicy="Parallel")
    )
    await set_image(stage, "statefulsets", "canary")
    await stage.settle()
    await stage.nodes.tick()
    await refuse(stage)
    for pod in stage.nodes.running()[:2]:
        await stage.send(f"force {meta.name(pod)}", stage.nodes.delete_pod(pod, 0))
    await stage.settle()
    await allow(stage)


@scenario
async def statefulset_restores_labels_and_scales_down(stage: Stage) -> None:
    await _start(stage, "statefulsets", workload(1))
    await _patch(
        stage, "pods", "app-0", metadata={"labels": {"statefulset.kubernetes.io/pod-name": None}}
    )
    await _patch(stage, "statefulsets", spec={"minReadySeconds": NEVER_S, "replicas": 0})


@scenario
async def daemonset_is_refused_and_outlasts_a_lost_node(stage: Stage) -> None:
    await refuse(stage)
    await _start(stage, "daemonsets", daemon_spec(stage))
    await allow(stage)
    await stage.nodes.tick()
    await stage.nodes.lose(stage.nodes.choose())
    await set_image(stage, "daemonsets", "v2")


@scenario
async def daemonset_surges_off_a_tainted_node(stage: Stage) -> None:
    strategy = {"rollingUpdate": {"maxSurge": 3, "maxUnavailable": 0}}
    await _start(stage, "daemonsets", daemon_spec(stage, updateStrategy=strategy))
    await stage.nodes.change(
        stage.nodes.choose(), spec={"taints": [{"key": "t", "effect": "NoSchedule"}]}
    )
    await set_image(stage, "daemonsets", "v2")


@scenario
async def deployment_rolls_out_an_empty_selector_and_back(stage: Stage) -> None:
    def affinity(**term: Object) -> Object:
        terms = [{"topologyKey": "kubernetes.io/hostname", "labelSelector": SELECTOR, **term}]
        return {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}

    await _start(stage, "deployments", workload(1, template=template(affinity=affinity())))
    await _patch(
        stage,
        "deployments",
        spec={"template": {"spec": {"affinity": affinity(namespaceSelector={})}}},
    )
    await _patch(
        stage, "deployments", metadata={"annotations": {"deprecated.deployment.rollback.to": "0"}}
    )


@scenario
async def deployment_is_refused_and_times_out(stage: Stage) -> None:
    await refuse(stage, "replicasets.apps")
    await _start(stage, "deployments", workload(1))
    await allow(stage)
    await stage.patch("deployments", "app", spec={"progressDeadlineSeconds": 1})


@scenario
async def budget_without_bounds_or_scale(stage: Stage) -> None:
    await _start(stage, "daemonsets", daemon_spec(stage))
    await _start(stage, "poddisruptionbudgets", {"selector": SELECTOR})
    for bound in (1, "50%"):
        await _patch(stage, "poddisruptionbudgets", spec={"minAvailable": bound})


@scenario
async def headless_service_lacks_its_port_and_terminates(stage: Stage) -> None:
    await _start(stage, "pods", **template(hostname="peer", subdomain="app"))
    spec = {"clusterIP": "None", "selector": LABELS, "ports": [{"port": 80, "targetPort": "web"}]}
    await _start(stage, "services", spec, metadata={"finalizers": ["example.com/hold"]})
    await stage.delete("services", "app")
    await stage.settle()
    await disturb(stage, "toggle")()
    await stage.settle()
    await _patch(stage, "services", metadata={"finalizers": None})


@scenario
async def claim_names_an_undeletable_volume(stage: Stage) -> None:
    await create_volume(stage, "v", persistentVolumeReclaimPolicy="Delete")
    spec = claim(stage.scoped("class"), volumeName=stage.scoped("v"))
    await _start(stage, CLAIMS, spec)
    await stage.delete(CLAIMS, "app")
    await stage.settle()
    await _start(stage, CLAIMS, spec)


@scenario
async def claim_is_kept_by_a_finished_pod_and_lost(stage: Stage) -> None:
    await create_volume(stage, "v")
    await _start(stage, CLAIMS, claim(stage.scoped("class")))
    await _start(stage, "pods", **pod_with_claim("app"))
    await disturb(stage, 0)()
    await stage.delete(CLAIMS, "app")
    await stage.delete(VOLUMES, stage.scoped("v"))
    await stage.settle()
    await stage.patch(VOLUMES, stage.scoped("v"), metadata={"finalizers": None})


@scenario
async def late_claim_ignores_free_and_surplus_volumes(stage: Stage) -> None:
    name = stage.scoped("class")
    await stage.create(
        "storageclasses", name, provisioner="csi.test", volumeBindingMode="WaitForFirstConsumer"
    )
    await create_volume(stage, "free")
    await stage.settle()
    annotations = {"volume.kubernetes.io/selected-node": stage.nodes.choose()}
    await _start(stage, CLAIMS, claim(name), metadata={"annotations": annotations})
    metadata = stage.objects(CLAIMS)[0]["metadata"]
    for volume in ("first", "surplus"):
        await create_volume(
            stage, volume, claimRef={key: metadata[key] for key in ("namespace", "name", "uid")}
        )
        await stage.settle()


@scenario
async def volume_of_a_deleted_pod_that_never_started_is_detached(stage: Stage) -> None:
    await create_volume(stage, "v", csi={"driver": "csi.test", "volumeHandle": stage.scoped("v")})
    await _start(stage, CLAIMS, claim(stage.scoped("class")))
    pod = pod_with_claim("app")
    pod["spec"]["nodeName"] = stage.nodes.choose()
    await stage.create("pods", "app", **pod)
    await stage.settle()
    await stage.delete("pods", "app")


@scenario
async def mirrored_addresses_are_canonical(stage: Stage) -> None:
    await stage.create("services", "app", {"clusterIP": "None"})
    await stage.create("endpoints", "app", subsets=[{"addresses": [{"ip": "FD00:0::1"}]}])
