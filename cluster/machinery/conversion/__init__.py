"""Converts built-in kinds between their API versions.

Conversions are lossless. As in Kubernetes, a field that one version lacks is preserved elsewhere in
the object, so the object can be read and written through either version. This package does not
convert custom resources.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from cluster.machinery.conversion import autoscalers, beta, events
from cluster.machinery.meta import Object

_ADMISSION = "admissionregistration.k8s.io"
_MUTATING = ("MutatingAdmissionPolicy", "MutatingAdmissionPolicyBinding")


def _renamed(api_version: str) -> Callable[[Object], Object]:
    """Return a conversion between versions that have the same fields."""
    return lambda obj: {**obj, "apiVersion": api_version}


STORED = {
    f"{_ADMISSION}/v1/mutatingadmissionpolicies": f"{_ADMISSION}/v1beta1/mutatingadmissionpolicies",
    f"{_ADMISSION}/v1/mutatingadmissionpolicybindings": (
        f"{_ADMISSION}/v1beta1/mutatingadmissionpolicybindings"
    ),
    "events.k8s.io/v1/events": "v1/events",
    "autoscaling/v1/horizontalpodautoscalers": "autoscaling/v2/horizontalpodautoscalers",
    **{
        f"{version}/{plural}": f"{beta.stable_version(version)}/{plural}"
        for version, found in beta.VERSIONS.items()
        for plural in found.kinds
    },
}
"""Maps a served resource to the resource under which it is stored, where they differ."""

_CONVERSIONS: dict[tuple[str, str, str], Callable[[Object], Object]] = {
    **{
        (kind, f"{_ADMISSION}/{one}", f"{_ADMISSION}/{other}"): _renamed(f"{_ADMISSION}/{other}")
        for kind in _MUTATING
        for one, other in (("v1", "v1beta1"), ("v1beta1", "v1"))
    },
    ("Event", "v1", "events.k8s.io/v1"): events.to_new,
    ("Event", "events.k8s.io/v1", "v1"): events.to_core,
    ("HorizontalPodAutoscaler", "autoscaling/v1", "autoscaling/v2"): autoscalers.to_v2,
    ("HorizontalPodAutoscaler", "autoscaling/v2", "autoscaling/v1"): autoscalers.to_v1,
    **{
        (kind, source, target): partial(beta.convert, api_version=target)
        for version, found in beta.VERSIONS.items()
        for other in (beta.stable_version(version), *beta.VERSIONS)
        if other != version and beta.stable_version(other) == beta.stable_version(version)
        for source, target in ((version, other), (other, version))
        for kind in found.kinds.values()
    },
}


def convert(obj: Object, api_version: str) -> Object:
    """Convert an object to an API version. Raises KeyError if there is no such conversion.

    An object that already has that version is returned unchanged.
    """
    if obj["apiVersion"] == api_version:
        return obj
    return _CONVERSIONS[obj["kind"], obj["apiVersion"], api_version](obj)


def convertible(kind: str, source: str, target: str) -> bool:
    """Return whether the kind can be converted between these versions."""
    return source == target or (kind, source, target) in _CONVERSIONS
