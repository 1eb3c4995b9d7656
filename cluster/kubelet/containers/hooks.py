"""Runs a container's postStart and preStop hooks, and reports their failures."""

from __future__ import annotations

import logging
from collections.abc import Callable

from cluster.kubelet.probing.handlers import CommandFailed, HandlerFailed, Handlers, Target
from cluster.machinery.meta import Object

log = logging.getLogger(__name__)

POST_START, PRE_STOP = "postStart", "preStop"
_TITLES = {POST_START: "PostStartHook", PRE_STOP: "PreStopHook"}


def of(container: Object, kind: str) -> Object | None:
    """Return a container's hook of this kind, or None."""
    return (container.get("lifecycle") or {}).get(kind)


async def run(
    kind: str, target: Target, handlers: Handlers, warn: Callable[[str, str, str], None]
) -> bool:
    """Run the hook if there is one, and return False if it failed.

    `warn(reason, message, container)` records an event.
    """
    hook, name = of(target.container, kind), target.container["name"]
    if not hook:
        return True
    try:
        if warning := await handlers.run_hook(hook, target):
            warn("LifecycleHTTPFallback", warning, name)
    except HandlerFailed as error:
        log.info("%s hook of container %s (%s) failed: %s", kind, name, target.container_id, error)
        cause = str(error)
        if isinstance(error, CommandFailed):  # The output may contain secrets.
            cause = f"exit code {error.exit_code}; the node's log has the command's output"
        warn(f"Failed{_TITLES[kind]}", f"{_TITLES[kind]} failed: {cause}", name)
        return False
    return True
