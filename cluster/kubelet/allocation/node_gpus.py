"""Offers Ray's GPUs to a node's pods, as both `ray.io/GPU` and `nvidia.com/gpu`."""

from __future__ import annotations

import asyncio
from dataclasses import replace

from cluster.engine.interface.containers import PLAIN_WARNING, ContainerSpec
from cluster.kubelet.allocation import gpu_access, ray_resources
from cluster.kubelet.allocation.ray_resources import GPU, NVIDIA_GPU, Amounts
from cluster.kubelet.devices import nvidia_driver
from cluster.kubelet.node import Node
from cluster.kubelet.pods import admission
from cluster.machinery.meta import Object

_NOT_SHARED = (
    "the container gets no GPU devices, because the cluster does not share resources with Ray: "
    "run `raykube stop` and `raykube up --share-resources`"
)


def alias_capacity(node: Node) -> dict[str, str]:
    """Return the capacity of `nvidia.com/gpu` if that name refers to Ray's GPUs, or else {}."""
    if node.reservations is None or GPU not in node.allocatable:
        return {}
    is_taken = NVIDIA_GPU in node.allocatable or NVIDIA_GPU in node.devices.amounts()[0]
    if is_taken or nvidia_driver.has_other_vendor():
        return {}
    return {NVIDIA_GPU: node.allocatable[GPU]}


def allocatable(node: Node) -> dict[str, str]:
    """Return the allocatable GPUs by name. Each name excludes those in use under the other name."""
    if node.reservations is None or GPU not in node.allocatable:
        return {}
    ours = int(node.allocatable[GPU]) - node.reservations.held_by_others.get(GPU, 0)
    used = node.reservations.gpus_by_name()
    names = [GPU, *alias_capacity(node)]
    return {name: str(max(0, ours - sum(used.values()) + used[name])) for name in names}


def requests(node: Node, pod: Object) -> Amounts:
    """Return a pod's requests, without `nvidia.com/gpu` if Ray does not provide that resource."""
    amounts = admission.node_requests(pod)
    if not alias_capacity(node):
        amounts.pop(NVIDIA_GPU, None)
    return amounts


async def add_to(node: Node, pod: Object, spec: ContainerSpec) -> tuple[ContainerSpec, str]:
    """Add a container's reserved GPUs to its spec, and return the spec with a warning or "".

    Ray's GPUs are hidden from a container without GPUs, unless its pod has other devices.
    """
    if node.reservations is None:
        return spec, _NOT_SHARED if GPU in node.allocatable and requests(node, pod).get(GPU) else ""
    if GPU not in node.reservations.capacity:
        return spec, ""
    reserved, names = node.reservations.gpus(spec.pod_uid), [GPU, *alias_capacity(node)]
    if gpus := ray_resources.gpus_of_container(pod, spec.name, reserved, names):
        return gpu_access.grant(spec, gpus, await asyncio.to_thread(_inspect_host, node, spec))
    if spec.pod_uid in node.devices.uids():
        return spec, ""
    return replace(spec, env={gpu_access.VISIBLE: "", **spec.env}), ""


def _inspect_host(node: Node, spec: ContainerSpec) -> gpu_access.GpuHost:
    runtime = node.runtime
    is_plain = runtime.warning == PLAIN_WARNING
    return gpu_access.GpuHost(
        nvidia_driver.discover(),
        node.devices.cdi_names(),
        runs_hooks=runtime.reads_cdi or bool(runtime.hooks),
        shares_devices=is_plain or (spec.privileged and runtime.name != "process"),
    )
