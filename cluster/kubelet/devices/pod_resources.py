"""The PodResources API (v1), through which monitoring agents map devices to pods."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from actors.seams.clock import Clock
from cluster.kubelet.cpus.manager import CpuManager
from cluster.kubelet.devices import pod_resources_pb2 as pb
from cluster.kubelet.devices.claims import Claim
from cluster.kubelet.devices.kubelet_socket import KubeletSocket
from cluster.kubelet.pods import pod_worker
from cluster.machinery.meta import Object

Devices = Callable[[Object, Object], tuple[Mapping[str, Sequence[str]], Sequence[Claim]]]
"""Returns a container's devices by resource, and its claims."""


class PodResources:
    """Serves the PodResources API on `pod-resources/kubelet.sock`.

    The `healthy` callback returns the healthy devices of each resource.
    """

    def __init__(
        self,
        clock: Clock,
        data_dir: str,
        pods: Callable[[], Iterable[Object]],
        devices: Devices,
        healthy: Callable[[], Mapping[str, Sequence[str]]],
        cpus: CpuManager | None = None,
    ) -> None:
        self._cpus = cpus
        self._pods, self._devices, self._healthy = pods, devices, healthy
        methods = {
            "List": (pb.ListPodResourcesRequest, self._list),
            "Get": (pb.GetPodResourcesRequest, self._get),
            "GetAllocatableResources": (pb.AllocatableResourcesRequest, self._allocatable),
        }
        folder, behind = os.path.join(data_dir, "pod-resources"), "pod-resources.sock"
        self._socket = KubeletSocket(
            clock, folder, os.path.join(data_dir, behind), "v1.PodResourcesLister", methods
        )
        self.start, self.stop = self._socket.start, self._socket.stop

    async def _list(self, _request: Any) -> Any:
        active = (pod for pod in self._pods() if not pod_worker.is_terminal(pod))
        return pb.ListPodResourcesResponse(pod_resources=map(self._of_pod, active))

    async def _get(self, request: Any) -> Any:
        wanted = (request.pod_namespace, request.pod_name)
        for pod in self._pods():
            if (pod["metadata"].get("namespace"), pod["metadata"]["name"]) == wanted:
                return pb.GetPodResourcesResponse(pod_resources=self._of_pod(pod))
        raise ValueError(f"pod {request.pod_name} in namespace {request.pod_namespace} not found")

    async def _allocatable(self, _request: Any) -> Any:
        cpus = self._cpus.allocatable if self._cpus is not None else ()
        return pb.AllocatableResourcesResponse(
            devices=_devices(self._healthy()), cpu_ids=sorted(cpus)
        )

    def _of_pod(self, pod: Object) -> Any:
        sidecars = [c for c in pod_worker.init_containers(pod) if pod_worker.is_sidecar(c)]
        containers = [*sidecars, *pod_worker.app_containers(pod)]
        return pb.PodResources(
            name=pod["metadata"]["name"],
            namespace=pod["metadata"].get("namespace", "default"),
            containers=(self._of_container(pod, container) for container in containers),
        )

    def _of_container(self, pod: Object, container: Object) -> Any:
        devices, claims = self._devices(pod, container)
        uid, name = pod["metadata"]["uid"], container["name"]
        cpus = self._cpus.of(uid, name) if self._cpus is not None else ()
        return pb.ContainerResources(
            name=container["name"],
            devices=_devices(devices),
            cpu_ids=sorted(cpus),
            dynamic_resources=map(_of_claim, claims),
        )


def _devices(found: Mapping[str, Sequence[str]]) -> list[Any]:
    """Build one ContainerDevices message for each device, as the upstream kubelet does."""
    return [
        pb.ContainerDevices(resource_name=resource, device_ids=[device])
        for resource, devices in found.items()
        for device in devices
    ]


def _of_claim(claim: Claim) -> Any:
    resources = [
        pb.ClaimResource(
            cdi_devices=[pb.CDIDevice(name=name) for name in device.cdi_ids],
            driver_name=driver,
            pool_name=device.pool,
            device_name=device.name,
        )
        for driver, devices in claim.drivers.items()
        for device in devices
    ]
    return pb.DynamicResource(
        claim_name=claim.name, claim_namespace=claim.namespace, claim_resources=resources
    )
