"""Deletes an object with its UID as a precondition, and logs the reason."""

from __future__ import annotations

import logging

from cluster.client import Client
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)


async def remove(
    client: Client, resource: str | Resource, obj: Object, reason: str = "no reason given"
) -> None:
    """Delete an object unless it is gone, and log `reason`. Raises a 409 if its name was reused."""
    metadata = obj["metadata"]
    try:
        await client.delete(resource, metadata["name"], meta.namespace(obj), uid=metadata["uid"])
    except ApiError as error:
        if error.code != 404:
            raise
    else:
        name = resource if isinstance(resource, str) else resource.group_resource
        log_deletion(name, meta.key(obj), reason)


async def remove_unless_replaced(client: Client, resource: str, obj: Object, reason: str) -> None:
    """Delete an object unless it is gone, or another object has taken its name."""
    try:
        await remove(client, resource, obj, reason)
    except ApiError as error:
        if error.code != 409:
            raise


def log_deletion(resource: str, key: str, reason: str) -> None:
    """Log a controller's deletion. All of them have this form, so that users can search for it."""
    log.info("deleted %s %s: %s", resource, key, reason)
