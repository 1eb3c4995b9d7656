"""Names of extended resources, such as `example.com/gpu`."""

from __future__ import annotations

OF_CLASS = "deviceclass.resource.kubernetes.io/"
"""Prefix of the implicit extended resource name of a DeviceClass."""
CLAIM = "resource.kubernetes.io/extended-resource-claim"
"""Annotation of a claim that the scheduler made for a pod which asks for extended resources."""


def is_extended(resource: str) -> bool:
    native = "/" not in resource or "kubernetes.io/" in resource
    return not native and not resource.startswith("requests.")


def may_be_devices(resource: str) -> bool:
    """Return whether a DeviceClass can provide this resource."""
    return is_extended(resource) or resource.startswith(OF_CLASS)
