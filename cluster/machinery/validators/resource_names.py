"""Classifies and validates resource names in containers, quotas and limit ranges."""

from __future__ import annotations

from functools import lru_cache

from cluster.machinery import extended_resources
from cluster.machinery.validators import formats

HUGE_PAGES = "hugepages-"
_OF_CONTAINERS = {"cpu", "memory", "ephemeral-storage"}
COUNTED = {
    "pods", "services", "replicationcontrollers", "resourcequotas", "secrets", "configmaps",
    "persistentvolumeclaims", "services.nodeports", "services.loadbalancers",
}  # fmt: skip
_OF_QUOTAS = {
    *COUNTED,
    *_OF_CONTAINERS,
    *(f"{part}.{name}" for part in ("requests", "limits") for name in _OF_CONTAINERS),
    "requests.storage",
}
_STANDARD = {*_OF_QUOTAS, "storage"}


def is_native(name: str) -> bool:
    """Return whether Kubernetes itself defines the resource."""
    return "/" not in name or "kubernetes.io/" in name


def is_extended(name: str) -> bool:
    """Return whether this is a valid extended resource name."""
    is_other = extended_resources.is_extended(name)
    return is_other and not formats.qualified_name(f"requests.{name}")


def is_whole(name: str) -> bool:
    """Return whether amounts must be integers, as for pods and devices."""
    return name in COUNTED or is_extended(name)


def may_exceed(name: str) -> bool:
    """Return whether the resource can be overcommitted. Devices and huge pages cannot."""
    return is_native(name) and not name.startswith(HUGE_PAGES)


def is_of_quotas(name: str) -> bool:
    """Return whether this is a standard quota resource."""
    return name in _OF_QUOTAS or name.startswith((HUGE_PAGES, f"requests.{HUGE_PAGES}"))


def of_any(name: str) -> list[str]:
    """Return the errors of a resource name."""
    if name in _STANDARD:
        return []
    wrong = formats.qualified_name(name)
    if not wrong and "/" not in name and not is_of_quotas(name):
        return ["must be a standard resource type or fully qualified"]
    return wrong


@lru_cache(maxsize=1024)
def of_container(name: str) -> list[str]:
    """Return the errors of a resource name in a container."""
    if name in _OF_CONTAINERS:
        return []
    wrong = of_any(name)
    if "/" not in name and not name.startswith(HUGE_PAGES):
        return [*wrong, "must be a standard resource for containers"]
    if is_native(name) or is_extended(name):
        return wrong
    return [*wrong, "doesn't follow extended resource name standard"]


@lru_cache(maxsize=1024)
def of_quota(name: str) -> list[str]:
    """Return the errors of a resource name in a quota."""
    known = "/" in name or is_of_quotas(name)
    return of_any(name) + ([] if known else ["must be a standard resource for quota"])
