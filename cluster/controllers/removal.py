"""Deletes an object with its UID as a precondition."""

from __future__ import annotations

from typing import Any

from cluster.client import Client
from cluster.machinery import meta
from cluster.machinery.status import ApiError


async def remove(client: Client, resource: str, obj: dict[str, Any]) -> None:
    """Delete an object unless it is already gone. Raises a 409 if its name was reused."""
    metadata = obj["metadata"]
    try:
        await client.delete(resource, metadata["name"], meta.namespace(obj), uid=metadata["uid"])
    except ApiError as error:
        if error.code != 404:
            raise
