"""The gRPC probe. Like upstream's, it calls grpc.health.v1.Health/Check without TLS."""

from __future__ import annotations

from cluster.kubelet.probing.http_probe import user_agent
from cluster.machinery.codec.wire import delimited
from cluster.machinery.ip_families import host_port

_METHOD = "/grpc.health.v1.Health/Check"
_OPTIONS = (("grpc.enable_http_proxy", 0), ("grpc.primary_user_agent", user_agent("probe")))
_STATUSES = ("UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN")


class NotServing(Exception):
    """The gRPC health check returned a status other than SERVING, or got no response."""


async def check(host: str, port: int, service: str = "", timeout_s: float = 1.0) -> None:
    """Raise NotServing unless the service reports SERVING."""
    import grpc  # Most pods have no gRPC probe.
    from grpc import aio

    async with aio.insecure_channel(host_port(host, port), _OPTIONS) as channel:
        call = channel.unary_unary(_METHOD)
        try:
            answer = await call(request(service), timeout=timeout_s)
        except aio.AioRpcError as error:
            if error.code() == grpc.StatusCode.UNIMPLEMENTED:
                text = "the server does not implement the grpc health protocol"
                raise NotServing(f"{text} ({_METHOD})") from None
            raise NotServing(f"{error.code().name}: {error.details()}") from None
    found = status(answer)
    if found != "SERVING":
        raise NotServing(f"service unhealthy (responded with {found!r})")


def request(service: str) -> bytes:
    """Encode a HealthCheckRequest."""
    return delimited(1, service.encode()) if service else b""


def status(answer: bytes) -> str:
    """Decode the status in a HealthCheckResponse. An empty message means UNKNOWN."""
    number = answer[1] if answer[:1] == b"\x08" and len(answer) > 1 else 0
    return _STATUSES[number] if number < len(_STATUSES) else str(number)
