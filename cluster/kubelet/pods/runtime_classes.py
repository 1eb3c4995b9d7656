"""Resolves a pod's RuntimeClass to a runtime handler."""

from __future__ import annotations

from cluster.client import Client
from cluster.kubelet.runtimes.base import SandboxFailure
from cluster.machinery.meta import Object


async def handler(client: Client, pod: Object) -> str:
    """Return the handler, or "" for the default. Raises SandboxFailure if the class is missing."""
    name = pod["spec"].get("runtimeClassName")
    if not name:
        return ""
    found = await client.find("runtimeclasses.node.k8s.io", name)
    if found is None:
        raise SandboxFailure(f'RuntimeClass "{name}" not found')
    return str(found["handler"])
