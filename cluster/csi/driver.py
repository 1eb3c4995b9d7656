"""The client for a CSI driver. Like `channel`, import it only when a driver exists."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from cluster.csi import csi_pb2
from cluster.csi.channel import CallFailed, Channel

CALL_TIMEOUT_S = 120.0
_IDENTITY = ("GetPluginInfo", "GetPluginCapabilities", "Probe")
_UNCERTAIN = ("CANCELLED", "DEADLINE_EXCEEDED", "UNAVAILABLE", "RESOURCE_EXHAUSTED", "ABORTED")


class CsiError(CallFailed):
    """A driver rejected a call or did not respond."""

    @property
    def is_final(self) -> bool:
        """Whether the operation has failed for certain. Otherwise it may still be in progress."""
        return self.code not in _UNCERTAIN

    @property
    def is_infeasible(self) -> bool:
        """Whether the request can never succeed, so that retrying is pointless."""
        return self.code in ("INVALID_ARGUMENT", "OUT_OF_RANGE", "NOT_FOUND")


class Driver(Channel):
    """A client for one CSI driver.

    The type of a request selects the method, as in `call(NodeStageVolumeRequest())`.
    """

    failure = CsiError

    def __init__(
        self, socket: str, name: str = "", seen: Callable[[str], str] = lambda path: path
    ) -> None:
        """Create the client.

        `seen` translates a host path to the path that the driver sees, which differs if the driver
        runs in a pod.
        """
        super().__init__(socket)
        self.name, self.seen = name, seen
        self._capabilities: dict[str, frozenset[int]] = {}

    async def call(self, request: Any, timeout_s: float = CALL_TIMEOUT_S) -> Any:
        """Call the method that matches the request's type. Raises CsiError."""
        method = type(request).__name__.removesuffix("Request")
        kind = getattr(csi_pb2, f"{method}Response")
        return await self.ask(f"/csi.v1.{service_of(method)}/{method}", request, kind, timeout_s)

    async def node_can(self, capability: int) -> bool:
        """Whether the driver has this NodeServiceCapability.RPC.Type. The result is cached."""
        return capability in await self._rpcs(csi_pb2.NodeGetCapabilitiesRequest())

    async def controller_can(self, capability: int) -> bool:
        """Whether the driver has this ControllerServiceCapability.RPC.Type (cached)."""
        return capability in await self._rpcs(csi_pb2.ControllerGetCapabilitiesRequest())

    async def _rpcs(self, request: Any) -> frozenset[int]:
        name = type(request).__name__
        if name not in self._capabilities:
            answer = await self.call(request)
            self._capabilities[name] = frozenset(c.rpc.type for c in answer.capabilities)
        return self._capabilities[name]

    async def has_topology(self) -> bool:
        answer = await self.call(csi_pb2.GetPluginCapabilitiesRequest())
        wanted = csi_pb2.PluginCapability.Service.VOLUME_ACCESSIBILITY_CONSTRAINTS
        return any(capability.service.type == wanted for capability in answer.capabilities)


def service_of(method: str) -> str:
    if method in _IDENTITY:
        return "Identity"
    return "Node" if method.startswith("Node") else "Controller"
