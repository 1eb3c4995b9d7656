"""The beta versions of resources that are stored as v1, and their conversions."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from cluster.machinery.meta import Object


class BetaVersion(NamedTuple):
    kinds: dict[str, str]
    """Maps each plural to its kind."""
    deprecated_in: int
    """The minor version of Kubernetes. The API is removed three releases later."""


_DEVICES = {
    "deviceclasses": "DeviceClass",
    "resourceclaims": "ResourceClaim",
    "resourceclaimtemplates": "ResourceClaimTemplate",
    "resourceslices": "ResourceSlice",
}
RESHAPED = "resource.k8s.io/v1beta1"
"""The only version here whose fields differ from those of v1."""
VERSIONS = {
    "networking.k8s.io/v1beta1": BetaVersion(
        {"ipaddresses": "IPAddress", "servicecidrs": "ServiceCIDR"}, 34
    ),
    "storage.k8s.io/v1beta1": BetaVersion({"volumeattributesclasses": "VolumeAttributesClass"}, 34),
    "resource.k8s.io/v1beta2": BetaVersion(_DEVICES, 36),
    RESHAPED: BetaVersion(_DEVICES, 35),
}
_LISTS = {
    "ResourceClaim": ("spec", "devices", "requests"),
    "ResourceClaimTemplate": ("spec", "spec", "devices", "requests"),
    "ResourceSlice": ("spec", "devices"),
}
"""The path of the list whose items have another shape in `RESHAPED`."""


def stable_version(api_version: str) -> str:
    return f"{api_version.partition('/')[0]}/v1"


def to_stable(obj: Object) -> Object:
    """Convert an object of a beta version to v1. Other objects are returned unchanged."""
    source = obj.get("apiVersion", "")
    return convert(obj, stable_version(source)) if source in VERSIONS else obj


def convert(obj: Object, api_version: str) -> Object:
    """Convert between v1 and the beta versions. The result shares unchanged parts with `obj`."""
    path = _LISTS.get(obj["kind"])
    if path and (obj["apiVersion"] == RESHAPED) != (api_version == RESHAPED):
        if obj["kind"] == "ResourceSlice":
            change = _nest("basic") if api_version == RESHAPED else _flatten("basic")
        else:
            change = _flatten("exactly") if api_version == RESHAPED else _nest("exactly")
        obj = _with_items(obj, path, change)
    return {**obj, "apiVersion": api_version}


def _with_items(value: Any, path: Sequence[str], change: Callable[[Object], Object]) -> Any:
    if not path:
        return [change(item) for item in value]
    if not value.get(path[0]):
        return value
    return {**value, path[0]: _with_items(value[path[0]], path[1:], change)}


def _flatten(field: str) -> Callable[[Object], Object]:
    return lambda item: {k: v for k, v in item.items() if k != field} | (item.get(field) or {})


def _nest(field: str) -> Callable[[Object], Object]:
    def nested(item: Object) -> Object:
        outer = {k: v for k, v in item.items() if k in ("name", "firstAvailable")}
        inner = {k: v for k, v in item.items() if k not in outer}
        # Go always writes a request's deviceClassName, so an empty one does not make it exact.
        is_set = any(value != "" for value in inner.values())
        return {**outer, field: inner} if is_set or field == "basic" else outer

    return nested
