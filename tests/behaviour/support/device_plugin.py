"""A small device plugin that runs on a test thread. Its devices are host directories."""

from __future__ import annotations

import queue
from collections.abc import Iterator
from concurrent import futures
from pathlib import Path
from typing import Any

import grpc
from patience import seconds

from cluster.kubelet.devices import device_plugin_pb2 as pb
from cluster.kubelet.devices import pod_resources_pb2 as lister


def pod_resources(node: Path) -> dict[str, Any]:
    """Return what the pod resources API reports, by pod and container."""
    with grpc.insecure_channel(f"unix://{node / 'pod-resources/kubelet.sock'}") as channel:
        call = channel.unary_unary(
            "/v1.PodResourcesLister/List",
            request_serializer=_packed,
            response_deserializer=lister.ListPodResourcesResponse.FromString,
        )
        answer = call(lister.ListPodResourcesRequest(), timeout=seconds(), wait_for_ready=True)
    return {f"{pod.name}/{c.name}": c for pod in answer.pod_resources for c in pod.containers}


class DevicePlugin:
    def __init__(self, node: Path, resource: str, devices: dict[str, str]) -> None:
        """`node` is the node's directory, and `devices` maps device IDs to their health."""
        self.resource, self._folder = resource, node / "device-plugins"
        self.calls: list[tuple[str, list[str]]] = []
        self._news: queue.Queue[dict[str, str]] = queue.Queue()
        self._news.put(devices)
        self._server: Any = None

    def start(self) -> None:
        calls = {
            "GetDevicePluginOptions": (self._options, pb.Empty),
            "GetPreferredAllocation": (self._prefer, pb.PreferredAllocationRequest),
            "Allocate": (self._allocate, pb.AllocateRequest),
            "PreStartContainer": (self._before_start, pb.PreStartContainerRequest),
        }
        handlers = {
            name: grpc.unary_unary_rpc_method_handler(
                answer, request_deserializer=kind.FromString, response_serializer=_packed
            )
            for name, (answer, kind) in calls.items()
        }
        handlers["ListAndWatch"] = grpc.unary_stream_rpc_method_handler(
            self._watch, request_deserializer=pb.Empty.FromString, response_serializer=_packed
        )
        self._server = grpc.server(futures.ThreadPoolExecutor(8))
        service = grpc.method_handlers_generic_handler("v1beta1.DevicePlugin", handlers)
        self._server.add_generic_rpc_handlers([service])
        self._server.add_insecure_port(f"unix://{self._folder / 'test-plugin'}")
        self._server.start()

    def register(self, version: str = "v1beta1") -> None:
        """Raises grpc.RpcError."""
        request = pb.RegisterRequest(
            version=version, endpoint="test-plugin", resource_name=self.resource
        )
        with grpc.insecure_channel(f"unix://{self._folder / 'kubelet.sock'}") as channel:
            call = channel.unary_unary(
                "/v1beta1.Registration/Register",
                request_serializer=_packed,
                response_deserializer=pb.Empty.FromString,
            )
            call(request, timeout=seconds(), wait_for_ready=True)

    def tell(self, devices: dict[str, str]) -> None:
        self._news.put(devices)

    def stop(self) -> None:
        if self._server is not None:
            self._server.stop(None).wait()

    def _options(self, _request: Any, _context: Any) -> Any:
        return pb.DevicePluginOptions(
            pre_start_required=True, get_preferred_allocation_available=True
        )

    def _watch(self, _request: Any, context: Any) -> Iterator[Any]:
        while context.is_active():
            try:
                told = self._news.get(timeout=0.1)
            except queue.Empty:
                continue
            devices = [pb.Device(ID=name, health=health) for name, health in told.items()]
            yield pb.ListAndWatchResponse(devices=devices)

    def _prefer(self, request: Any, _context: Any) -> Any:
        """Prefer the devices with the highest IDs."""
        wanted = request.container_requests[0]
        chosen = sorted(wanted.available_deviceIDs)[-wanted.allocation_size :]
        answer = pb.ContainerPreferredAllocationResponse(deviceIDs=chosen)
        return pb.PreferredAllocationResponse(container_responses=[answer])

    def _allocate(self, request: Any, _context: Any) -> Any:
        devices = list(request.container_requests[0].devices_ids)
        self.calls.append(("allocate", devices))
        answer = pb.ContainerAllocateResponse(
            envs={"DEVICES": ",".join(devices), "OWN": "of the plugin"},
            mounts=[pb.Mount(container_path="/devices", host_path="/etc", read_only=True)],
            devices=[
                pb.DeviceSpec(container_path="/dev/test0", host_path="/dev/null", permissions="rw")
            ],
        )
        return pb.AllocateResponse(container_responses=[answer])

    def _before_start(self, request: Any, _context: Any) -> Any:
        self.calls.append(("start", list(request.devices_ids)))
        return pb.PreStartContainerResponse()


def _packed(message: Any) -> bytes:
    return bytes(message.SerializeToString())
