"""A small driver of dynamic resource allocation, on a thread of the test.

Each device that it prepares becomes a CDI device which sets CLAIM_REQUEST=NAME OF THE DEVICE.
"""

from __future__ import annotations

import json
import queue
from collections.abc import Callable, Iterator
from concurrent import futures
from pathlib import Path
from typing import Any

import grpc
from node_cluster import Cluster

from cluster.csi import registration_pb2 as reg
from cluster.kubelet.devices import dra_pb2 as pb

DRIVER = "devices.example.com"
KIND = f"{DRIVER}/test"


class DraDriver:
    def __init__(
        self,
        node: Path,
        specs: Path,
        devices: Callable[[str], dict[str, str]],
        name: str = DRIVER,
        version: str = "v1",
    ) -> None:
        """`node` is the node's directory. `devices(claim)` returns the device of each request."""
        self.name, self._version, self._devices = name, version, devices
        self._node, self._specs = node, specs
        self.prepared: dict[str, str] = {}
        """Claim names by UID."""
        self.calls: list[str] = []
        self.failing: set[str] = set()
        self.health: queue.Queue[Any] = queue.Queue()
        self.registered: queue.Queue[tuple[bool, str]] = queue.Queue()
        self._servers: list[Any] = []

    def start(self) -> None:
        folder = self._node / "plugins" / self.name
        folder.mkdir(parents=True, exist_ok=True)
        self._specs.mkdir(exist_ok=True)
        calls = {
            "NodePrepareResources": (self._prepare, pb.NodePrepareResourcesRequest),
            "NodeUnprepareResources": (self._unprepare, pb.NodeUnprepareResourcesRequest),
        }
        watch = grpc.unary_stream_rpc_method_handler(
            self._watch,
            request_deserializer=pb.NodeWatchResourcesRequest.FromString,
            response_serializer=_packed,
        )
        registration = {
            "GetInfo": (self._info, reg.InfoRequest),
            "NotifyRegistrationStatus": (self._notified, reg.RegistrationStatus),
        }
        service = f"k8s.io.kubelet.pkg.apis.dra.{self._version}.DRAPlugin"
        self._serve(
            folder / "dra.sock",
            _service(service, calls),
            grpc.method_handlers_generic_handler(
                "v1alpha1.DRAResourceHealth", {"NodeWatchResources": watch}
            ),
        )
        registry = self._node / "plugins_registry" / f"{self.name}-reg.sock"
        self._serve(registry, _service("pluginregistration.Registration", registration))

    def _serve(self, socket: Path, *handlers: Any) -> None:
        server = grpc.server(futures.ThreadPoolExecutor(8))
        server.add_generic_rpc_handlers(handlers)
        server.add_insecure_port(f"unix://{socket}")
        server.start()
        self._servers.append((server, socket))

    def stop(self) -> None:
        while self._servers:
            server, socket = self._servers.pop()
            server.stop(None).wait()
            socket.unlink(missing_ok=True)

    def _info(self, _request: Any, _context: Any) -> Any:
        """Report the endpoint at the path that a driver in a pod would use."""
        endpoint = f"/var/lib/kubelet/plugins/{self.name}/dra.sock"
        services = [f"{self._version}.DRAPlugin"]
        return reg.PluginInfo(
            type="DRAPlugin", name=self.name, endpoint=endpoint, supported_versions=services
        )

    def _notified(self, request: Any, _context: Any) -> Any:
        self.registered.put((request.plugin_registered, request.error))
        return reg.RegistrationStatusResponse()

    def _prepare(self, request: Any, context: Any) -> Any:
        self._note("prepare", context)
        answer = pb.NodePrepareResourcesResponse()
        for claim in request.claims:
            answer.claims[claim.uid].devices.extend(self._make(claim))
            self.prepared[claim.uid] = claim.name
        return answer

    def _make(self, claim: Any) -> list[Any]:
        made, specs = [], []
        for request, device in self._devices(claim.name).items():
            name = f"{claim.uid}-{request}"
            env = [f"{claim.name}_{request}={device}"]
            specs.append({"name": name, "containerEdits": {"env": env}})
            made.append(
                pb.Device(
                    request_names=[request],
                    pool_name="pool",
                    device_name=device,
                    cdi_device_ids=[f"{KIND}={name}"],
                )
            )
        spec = {"cdiVersion": "0.3.0", "kind": KIND, "devices": specs}
        (self._specs / f"{claim.uid}.json").write_text(json.dumps(spec))
        return made

    def _unprepare(self, request: Any, context: Any) -> Any:
        self._note("unprepare", context)
        answer = pb.NodeUnprepareResourcesResponse()
        for claim in request.claims:
            answer.claims[claim.uid].error = ""
            (self._specs / f"{claim.uid}.json").unlink(missing_ok=True)
            self.prepared.pop(claim.uid, None)
        return answer

    def _note(self, call: str, context: Any) -> None:
        self.calls.append(call)
        if call in self.failing:
            context.abort(grpc.StatusCode.INTERNAL, "injected")

    def _watch(self, _request: Any, context: Any) -> Iterator[Any]:
        """Stream health until the connection closes. A blocked thread would keep pytest from
        exiting.
        """
        while context.is_active():
            try:
                told = self.health.get(timeout=0.1)
            except queue.Empty:
                continue
            device = pb.DeviceIdentifier(pool_name="pool", device_name=told[0])
            health = pb.DeviceHealth(device=device, health=told[1], message=told[2])
            yield pb.NodeWatchResourcesResponse(devices=[health])


def _service(name: str, calls: dict[str, tuple[Any, Any]]) -> Any:
    made = {
        method: grpc.unary_unary_rpc_method_handler(
            answer, request_deserializer=kind.FromString, response_serializer=_packed
        )
        for method, (answer, kind) in calls.items()
    }
    return grpc.method_handlers_generic_handler(name, made)


def _packed(message: Any) -> bytes:
    return bytes(message.SerializeToString())


def claim(name: str) -> dict[str, Any]:
    asked = [{"name": n, "exactly": {"deviceClassName": "test"}} for n in ("a", "b")]
    return {
        "apiVersion": "resource.k8s.io/v1",
        "kind": "ResourceClaim",
        "metadata": {"name": name},
        "spec": {"devices": {"requests": asked}},
    }


def allocate(cluster: Cluster, name: str, *pods: str) -> str:
    """Allocate a claim as the scheduler would, and return its UID."""
    uids = {each: cluster.get("pod", each)["metadata"]["uid"] for each in pods}
    results = [
        {"request": request, "driver": DRIVER, "pool": "pool", "device": f"{name}-{number}"}
        for number, request in enumerate(("a", "b"))
    ]
    status = {
        "allocation": {"devices": {"results": results}},
        "reservedFor": [{"resource": "pods", "name": n, "uid": u} for n, u in uids.items()],
    }
    patch = json.dumps({"status": status})
    cluster.kubectl(
        "patch", "resourceclaim", name, "--subresource=status", "--type=merge", "-p", patch
    )
    return str(cluster.get("resourceclaim", name)["metadata"]["uid"])
