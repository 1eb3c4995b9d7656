"""GET pods/NAME/log, which streams the log from the pod's kubelet."""

from __future__ import annotations

import base64
from collections.abc import AsyncIterator

from cluster.apiserver.context import Call
from cluster.apiserver.handlers import log_options, sockets
from cluster.apiserver.handlers.containers import choose_container, kubelet_of
from cluster.apiserver.kubelet_client import KubeletError, KubeletResponse
from cluster.http.messages import Request, Response
from cluster.machinery import status
from cluster.machinery.codec import json_codec
from cluster.streaming import websocket
from cluster.streaming.websocket import WebSocket

TEXT = "text/plain"
MAX_ERROR_BYTES = 4096

_BASE64_PROTOCOL = "base64.binary.k8s.io"
_PROTOCOLS = ("binary.k8s.io", _BASE64_PROTOCOL)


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
    verify = not call.request.flag("insecureSkipTLSVerifyBackend")
    try:
        response = await call.context.kubelets.get(host, port, path, query, verify=verify)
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
        await _send_by_websocket(call.request, response.chunks())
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
    if response.status == 401:
        return status.failure(
            401, "Unauthorized", "the kubelet rejected the API server's certificate"
        )
    if response.status == 400:
        return status.bad_request(message)
    return status.internal_error(message or f"the kubelet returned {response.status}")


# pods/log over a WebSocket, in binary or base64 messages.


async def _send_by_websocket(request: Request, pieces: AsyncIterator[bytes]) -> None:
    """Stream the log until it is done or the client disconnects. A bad handshake is a 400."""
    link, protocol = sockets.accept(request, _PROTOCOLS)
    socket = WebSocket(link)
    await sockets.while_open(
        socket, link, _send_messages(socket, pieces, protocol == _BASE64_PROTOCOL)
    )


async def _send_messages(socket: WebSocket, pieces: AsyncIterator[bytes], encoded: bool) -> None:
    async for piece in pieces:
        if encoded:
            await socket.send_text(base64.b64encode(piece))
        else:
            await socket.send(piece)
    await socket.close()
