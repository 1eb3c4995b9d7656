"""Serves one of raykube's own CSI drivers on a Unix socket."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import grpc

from cluster.csi import csi_pb2, registration_pb2
from cluster.csi.driver import service_of

Answer = Callable[[Any], Awaitable[Any]]
"""Handles one request. Raises Refused."""


class Refused(Exception):
    """A rejected request. `code` is the name of a gRPC status code."""

    def __init__(self, code: str, text: str) -> None:
        super().__init__(text)
        self.code = code


async def serve(
    socket: str, answers: Mapping[str, Answer], *, registered_as: str = ""
) -> grpc.aio.Server:
    """Start a CSI server. `answers` maps method names, such as `CreateVolume`, to handlers.

    If the socket is in a node's plugin registration directory, pass the driver's name as
    `registered_as`.
    """
    services: dict[str, dict[str, Any]] = defaultdict(dict)
    for method, answer in answers.items():
        kind = getattr(csi_pb2, f"{method}Request")
        services[f"csi.v1.{service_of(method)}"][method] = _handler(answer, kind)
    if registered_as:
        services["pluginregistration.Registration"] = _registration(registered_as)
    server = grpc.aio.server()
    for name, handlers in services.items():
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(name, handlers)])
    os.makedirs(os.path.dirname(socket), mode=0o750, exist_ok=True)
    server.add_insecure_port(f"unix://{socket}")
    await server.start()
    return server


def _registration(name: str) -> dict[str, Any]:
    async def info(_request: Any) -> Any:
        return registration_pb2.PluginInfo(
            type="CSIPlugin", name=name, supported_versions=["1.0.0"]
        )

    async def notified(_request: Any) -> Any:
        return registration_pb2.RegistrationStatusResponse()

    return {
        "GetInfo": _handler(info, registration_pb2.InfoRequest),
        "NotifyRegistrationStatus": _handler(notified, registration_pb2.RegistrationStatus),
    }


def _handler(answer: Answer, kind: Any) -> Any:
    async def handle(request: Any, context: Any) -> Any:
        try:
            return await answer(request)
        except Refused as refused:
            await context.abort(getattr(grpc.StatusCode, refused.code), str(refused))

    return grpc.unary_unary_rpc_method_handler(
        handle,
        request_deserializer=kind.FromString,
        response_serializer=lambda message: message.SerializeToString(),
    )
