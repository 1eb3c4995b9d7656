"""Admission plugins that apply StorageClasses, IngressClasses and RuntimeClasses.

These are DefaultStorageClass, DefaultIngressClass, RuntimeClass and PersistentVolumeClaimResize.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

from cluster.apiserver.admission.chain import Plugin, Review
from cluster.machinery import default_classes, quantity, status
from cluster.machinery.meta import Object

ListClasses = Callable[[], Sequence[Object]]
FindClass = Callable[[str], Awaitable[Object | None]]

INGRESS_CLASS_OLD = "kubernetes.io/ingress.class"


def _annotations(obj: Object) -> dict[str, str]:
    return (obj.get("metadata") or {}).get("annotations") or {}


def default_storage_class(classes: ListClasses) -> Plugin:
    """Return the plugin that sets the default StorageClass on claims that specify no class.

    An explicit "" means that the claim has no class, and is left unchanged.
    """

    async def admit(review: Review) -> None:
        claim = review.creates("persistentvolumeclaims")
        if claim is None or not default_classes.lacks_storage_class(claim):
            return
        if name := default_classes.newest(classes(), default_classes.STORAGE):
            claim.setdefault("spec", {})["storageClassName"] = name

    return admit


def default_ingress_class(classes: ListClasses) -> Plugin:
    async def admit(review: Review) -> None:
        ingress = review.creates("ingresses", "networking.k8s.io")
        if ingress is None or INGRESS_CLASS_OLD in _annotations(ingress):
            return
        spec = ingress.setdefault("spec", {})
        if spec.get("ingressClassName") is None:
            name = default_classes.newest(classes(), default_classes.INGRESS)
            if name:
                spec["ingressClassName"] = name

    return admit


def claim_resize(find: FindClass) -> Plugin:
    """Return the plugin that lets a claim grow only if its StorageClass allows expansion."""

    async def admit(review: Review) -> None:
        key = (review.resource.group, review.resource.plural, review.subresource)
        new, old = review.new, review.old
        if key != ("", "persistentvolumeclaims", "") or new is None or old is None:
            return
        if _size(new) <= _size(old):
            return
        name = (old.get("spec") or {}).get("storageClassName") or ""
        found = await find(name) if name else None
        if not (found or {}).get("allowVolumeExpansion"):
            text = (
                "only dynamically provisioned pvc can be resized and the storageclass that "
                "provisions the pvc must support resize"
            )
            raise status.forbidden(review.resource, review.name, text)

    return admit


def _size(claim: Object) -> int:
    requests = ((claim.get("spec") or {}).get("resources") or {}).get("requests") or {}
    return quantity.parse(requests.get("storage", 0))


def runtime_class(find: FindClass) -> Plugin:
    """Apply the overhead and scheduling constraints of a pod's RuntimeClass."""

    async def admit(review: Review) -> None:
        pod = review.creates("pods")
        if pod is None:
            return
        spec = pod.setdefault("spec", {})
        name = spec.get("runtimeClassName")
        found = await find(name) if name else None
        if name and found is None:
            text = f'pod rejected: RuntimeClass "{name}" not found'
            raise status.forbidden(review.resource, review.name, text)
        if fixed := _overhead_of(found):
            _set_overhead(review, spec, fixed)
        _set_scheduling(review, spec, (found or {}).get("scheduling") or {})

    return admit


def undefined_overhead(find: FindClass) -> Plugin:
    """Reject a pod that has an overhead although its RuntimeClass defines none."""

    async def validate(review: Review) -> None:
        spec = (review.creates("pods") or {}).get("spec") or {}
        name = spec.get("runtimeClassName")
        if spec.get("overhead") and not (name and _overhead_of(await find(name))):
            text = "Pod Overhead set without corresponding RuntimeClass defined Overhead"
            raise status.forbidden(review.resource, review.name, f"pod rejected: {text}")

    return validate


def _overhead_of(runtime: Object | None) -> Object | None:
    return ((runtime or {}).get("overhead") or {}).get("podFixed")


def _set_overhead(review: Review, spec: Object, fixed: Object) -> None:
    given = spec.get("overhead")
    if given and {n: quantity.parse(a) for n, a in given.items()} != {
        n: quantity.parse(a) for n, a in fixed.items()
    }:
        text = "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead"
        raise status.forbidden(review.resource, review.name, text)
    spec["overhead"] = {name: quantity.canonical(amount) for name, amount in fixed.items()}


def _set_scheduling(review: Review, spec: Object, scheduling: Object) -> None:
    selector = scheduling.get("nodeSelector") or {}
    own = spec.get("nodeSelector") or {}
    for key, value in selector.items():
        if own.get(key, value) != value:
            text = (
                f"pod rejected: conflict: runtimeClass.scheduling.nodeSelector[{key}] = {value}; "
                f"pod.spec.nodeSelector[{key}] = {own[key]}"
            )
            raise status.forbidden(review.resource, review.name, text)
    if selector:
        spec["nodeSelector"] = {**own, **selector}
    tolerations = scheduling.get("tolerations") or ()
    had = spec.get("tolerations") or []
    if tolerations:
        spec["tolerations"] = [*had, *(t for t in tolerations if t not in had)]
