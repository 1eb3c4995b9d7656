"""Runs a container's postStart hook, and abandons it if the pod is stopping."""

from __future__ import annotations

from cluster.kubelet.pods.cancellation import Stopped, StopSignal
from cluster.kubelet.probing.handlers import HandlerFailed, Handlers
from cluster.machinery.meta import Object


async def run(
    handlers: Handlers, container: Object, container_id: str, pod_ip: str, stopping: StopSignal
) -> str:
    """Run the postStart hook, and return its error message or "".

    The hook is interrupted if the pod starts stopping.
    """
    action = container["lifecycle"]["postStart"]
    try:
        async with stopping.interrupts():
            await handlers.run(action, container, container_id, pod_ip)
    except Stopped:
        return ""
    except (HandlerFailed, OSError) as error:
        return f"PostStartHook failed: {error}"
    return ""
