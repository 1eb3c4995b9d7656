"""Derives the names of CSI volumes and their attachments in the same way as upstream."""

from __future__ import annotations

import hashlib

NODE_IDS = "csi.volume.kubernetes.io/nodeid"
"""A node's annotation with each driver's ID for the node."""
NO_NODE_EXPANSION = "volume.kubernetes.io/node-expansion-not-required"
"""The annotation of a claim whose last expansion left nothing to do for nodes."""


def unique_name(driver: str, handle: str) -> str:
    """Return the name used in node.status.volumesAttached and volumesInUse."""
    return f"kubernetes.io/csi/{driver}^{handle}"


def attachment_name(driver: str, handle: str, node: str) -> str:
    """Return the name of the VolumeAttachment."""
    return "csi-" + hashlib.sha256(f"{handle}{driver}{node}".encode()).hexdigest()


def inline_handle(pod_uid: str, volume: str) -> str:
    """Return the handle of a pod's inline ephemeral volume."""
    return "csi-" + hashlib.sha256(f"{pod_uid}/{volume}".encode()).hexdigest()
