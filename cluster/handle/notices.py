"""Shows a Python caller the warnings that kubectl would print, and replaced images."""

from __future__ import annotations

import contextlib
import logging
from functools import lru_cache

from cluster.client import Client, ClientError
from cluster.engine.interface.images import HOST_IMAGE
from cluster.handle import diagnostics
from cluster.machinery import host_features
from cluster.machinery.image_names import HOST_NAME
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

log = logging.getLogger("raykube")


@lru_cache(maxsize=256)  # Like kubectl, a process shows each warning only once.
def log_api_warning(text: str) -> None:
    """Log an API server's warning. `warnings.warn` could raise after a successful write."""
    log.warning("Warning: %s", text)


def replaced_images(pod: Object) -> list[str]:
    """Return the images in whose place a pod's containers have run on the host's files."""
    return [
        status["image"]
        for status in diagnostics.container_statuses(pod)
        if status.get("imageID") == HOST_IMAGE.id and status["image"].partition(":")[0] != HOST_NAME
    ]


async def replaces_images_by_default(client: Client, node_name: str) -> bool:
    """Return False for a node whose user has chosen the host's files with `--host-files always`."""
    with contextlib.suppress(ApiError, ClientError):
        node = await client.get("nodes", node_name)
        annotations = node["metadata"].get("annotations") or {}
        return host_features.decode(annotations.get(host_features.ANNOTATION, "")).replaces_images
    return True
