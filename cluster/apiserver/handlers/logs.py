"""GET pods/NAME/log, which streams the log from the pod's kubelet."""

from __future__ import annotations

from cluster.apiserver.context import Call
from cluster.apiserver.handlers import log_options, log_sockets
from cluster.apiserver.handlers.containers import choose_container, kubelet_of
from cluster.apiserver.kubelet_client import KubeletError, KubeletResponse
from cluster.http.messages import Response
from cluster.machinery import status
from cluster.machinery.codec import json_codec
from cluster.streaming import websocket

TEXT = "text/plain"
MAX_ERROR_BYTES = 4096


async def logs(call: Call) -> Response | None:
    """Stream a container's log as text. Raises a 400 if the container is ambiguous."""
    query = log_options.read(call.request)
    pod = json_codec.decode(await call.registry.get(call.namespace, call.target.name))
    container = choose_container(pod, call.request.parameter("container"))
    node = pod["spec"].get("nodeName")
    if not node:
        return Response(200, b"", TEXT)  # As upstream: nothing has run, so the log is empty.
    host, port = await kubelet_of(call, node)
    path = f"/containerLogs/{call.namespace}/{call.target.name}/{container}"
    try:
        response = await call.context.kubelets.get(host, port, path, query)
    except KubeletError as error:
        raise status.internal_error(f"Get https://{host}:{port}{path}: {error}") from error
    try:
        await _pass_on(call, response)
    finally:
        response.close()
    return None


async def _pass_on(call: Call, response: KubeletResponse) -> None:
    if response.status != 200:
        raise await _refusal(response)
    if websocket.wanted(call.request.headers):
        await log_sockets.send(call.request, response.chunks())
        return
    stream = call.request.open_stream(200, {"Content-Type": TEXT})
    stream.closed.add_done_callback(lambda _: response.close())
    try:
        async for piece in response.chunks():
            stream.write(piece)
            await stream.drain()
    except (KubeletError, ConnectionError):
        stream.abort()  # A clean end would suggest that the log is complete.


async def _refusal(response: KubeletResponse) -> status.ApiError:
    text = b""
    try:
        async for piece in response.chunks():
            text += piece
            if len(text) > MAX_ERROR_BYTES:
                break
    except KubeletError:
        pass  # Use what has arrived so far.
    message = text[:MAX_ERROR_BYTES].decode("utf-8", "replace").strip()
    if response.status == 404:
        return status.failure(404, "NotFound", message or "not found", {})
    if response.status == 400:
        return status.bad_request(message)
    return status.internal_error(message or f"the kubelet returned {response.status}")
