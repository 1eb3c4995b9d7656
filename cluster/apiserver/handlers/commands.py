"""Passes the requests of node-owned commands (`machinery.node_commands`) on to a kubelet.

They use `pods/exec`, so the roles, admission rules and audit policies for exec apply to them.
"""

from __future__ import annotations

import shlex
from dataclasses import replace

from cluster.apiserver.context import Call
from cluster.apiserver.handlers.containers import choose_container, kubelet_of
from cluster.apiserver.kubelet_client import KubeletError, KubeletUnreachable
from cluster.http.messages import Response
from cluster.machinery import meta, node_commands, status
from cluster.machinery.codec import json_codec
from cluster.machinery.meta import Object
from cluster.machinery.node_commands import MEDIA_TYPE, Spec

_TIMEOUT_S = node_commands.WAIT_S + 10


def is_requested(call: Call) -> bool:
    return call.request.method == "POST" and call.request.headers.get("content-type") == MEDIA_TYPE


async def forward(call: Call) -> Response:
    """Return the node's reply.

    The error 503 means that the node has not received the request, and 504 that it may have.
    """
    body = call.request.body
    try:
        request = node_commands.decode_request(body)
    except ValueError as error:
        raise status.bad_request(f"invalid command request: {error}") from None
    container = call.request.parameter("container")
    _audit(call, "command-id", request.command_id)
    if request.spec is not None:
        spec, container = await _admit(call, request.spec, container)
        if spec is not request.spec:
            body = node_commands.encode(replace(request, spec=spec))
    pod = json_codec.decode(await call.registry.get(call.namespace, call.target.name))
    node = pod["spec"].get("nodeName")
    if not node:
        raise status.bad_request(f"pod {call.target.name} does not have a host assigned")
    target = {
        "namespace": call.namespace,
        "pod": meta.name(pod),
        "uid": pod["metadata"]["uid"],
        "container": choose_container(pod, container),
        "user": call.user.name,
    }
    address = await kubelet_of(call, node)
    try:
        code, reply = await call.context.kubelets.post(
            address, "/commands", target, body, _TIMEOUT_S
        )
    except KubeletError as error:
        code = 503 if isinstance(error, KubeletUnreachable) else 504
        raise status.failure(
            code, node_commands.NODE_UNREACHABLE, f"node {node}: {error}"
        ) from error
    if code != 200:
        raise _refusal(node, code, reply)
    return Response(200, reply, MEDIA_TYPE, passed_on=True)


async def _admit(call: Call, spec: Spec, container: str) -> tuple[Spec, str]:
    """Run admission on the equivalent `kubectl exec`, and return the admitted spec and container.

    Variables and transfers appear as shell scripts, so a rule about arguments also covers them.
    """
    arguments = [_printable(each) for each in spec.plain_arguments()]
    _audit(call, "command", shlex.join(arguments))
    _audit(call, "command-user", _printable(spec.user))
    fields = {
        "kind": "PodExecOptions",
        "apiVersion": "v1",
        "command": list(arguments),
        "container": container,
        "stdin": spec.has_stdin,
        "stdout": True,
        "stderr": not spec.has_terminal,
        "tty": spec.has_terminal,
    }
    options: Object = {name: value for name, value in fields.items() if value}
    await call.connect(options)
    admitted = options.get("command") or []
    if admitted != arguments:
        spec = replace(spec, arguments=tuple(admitted), transfer=None, env={}, cwd="")
    if any(
        bool(options.get(name)) != fields[name] for name in ("stdin", "stdout", "stderr", "tty")
    ):
        text = "a webhook has changed the streams of the command: use `kubectl exec`"
        raise status.forbidden(call.resource, call.target.name, text)
    return spec, options.get("container", "")


def _printable(text: str) -> str:
    """Replace the bytes that are not UTF-8, and that JSON therefore cannot hold."""
    return text.encode(errors="surrogateescape").decode(errors="replace")


def _audit(call: Call, name: str, value: str) -> None:
    if call.request.audit is not None and value:
        call.request.audit.annotations[f"raykube.dev/{name}"] = value


def _refusal(node: str, code: int, body: bytes) -> status.ApiError:
    if code == 405:  # The kubelet has not been upgraded yet, or its runtime has no exec.
        return status.bad_request(node_commands.UNSUPPORTED)
    text = f"node {node}: {body[:200].decode(errors='replace').strip()}"
    if code == 400:
        return status.bad_request(text)
    if code == 429:
        return status.failure(429, "TooManyCommands", text)
    # For example, the kubelet could not review this server's permissions.
    return status.failure(503 if code == 503 else 504, node_commands.NODE_UNREACHABLE, text)
