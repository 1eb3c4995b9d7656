"""Selects a pod's container and finds the kubelet that runs it."""

from __future__ import annotations

from cluster.apiserver.context import Call
from cluster.machinery import status
from cluster.machinery.codec import json_codec
from cluster.machinery.meta import Object

KUBELET_PORT = 10250
DEFAULT_CONTAINER = "kubectl.kubernetes.io/default-container"


def choose_container(pod: Object, asked: str) -> str:
    """Select a container. Raises upstream's 400 if the choice is ambiguous or unknown."""
    spec, name = pod["spec"], pod["metadata"]["name"]
    main = [c["name"] for c in spec.get("containers") or ()]
    initial = [c["name"] for c in spec.get("initContainers") or ()]
    ephemeral = [c["name"] for c in spec.get("ephemeralContainers") or ()]
    if asked:
        if asked not in main + initial + ephemeral:
            raise status.bad_request(f"container {asked} is not valid for pod {name}")
        return asked
    if len(main) == 1:
        return str(main[0])
    preferred = (pod["metadata"].get("annotations") or {}).get(DEFAULT_CONTAINER)
    if preferred in main:
        return str(preferred)
    shown = f"choose one of: [{' '.join(main)}]"
    if initial:
        shown += f" or one of the init containers: [{' '.join(initial)}]"
    if ephemeral:
        shown += f" or one of the ephemeral containers: [{' '.join(ephemeral)}]"
    text = f"a container name must be specified for pod {name}, {shown}"
    raise status.bad_request(text)


async def kubelet_of(call: Call, node: str) -> tuple[str, int]:
    """Return the host and port of a node's kubelet."""
    nodes = call.context.find("v1/nodes").registry
    state = json_codec.decode(await nodes.get("", node)).get("status") or {}
    addresses = {a["type"]: a["address"] for a in reversed(state.get("addresses") or [])}
    kinds = ("InternalIP", "Hostname", "InternalDNS", "ExternalDNS", "ExternalIP")
    host = next(filter(None, map(addresses.get, kinds)), "")
    if not host:
        raise status.internal_error(f"no address of node {node} is known")
    endpoint = (state.get("daemonEndpoints") or {}).get("kubeletEndpoint") or {}
    return str(host), int(endpoint.get("Port") or KUBELET_PORT)
