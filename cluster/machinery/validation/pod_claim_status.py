"""Validates the resource claim fields of a pod's status."""

from __future__ import annotations

from cluster.machinery.validation import formats
from cluster.machinery.validation.field import ErrorList, Object


def validate(status: Object, spec: Object, errors: ErrorList) -> None:
    """Validate the statuses of named claims and of the extended resource claim."""
    if status.get("resourceClaimStatuses"):
        known = {claim.get("name") or "" for claim in spec.get("resourceClaims") or ()}
        _claims(status["resourceClaimStatuses"], known, errors)
    if status.get("extendedResourceClaimStatus") is not None:
        _extended(status["extendedResourceClaimStatus"], spec, errors)


def _claims(statuses: list[Object], known: set[str], errors: ErrorList) -> None:
    seen: set[str] = set()
    for at, status in enumerate(statuses):
        path, name = f"status.resourceClaimStatuses[{at}]", status.get("name") or ""
        claim = status.get("resourceClaimName")
        if name not in known:
            detail = "must match the name of an entry in `spec.resourceClaims`"
            errors.invalid(f"{path}.name", name, detail)
        if name in seen:
            errors.duplicate(f"{path}.name", name)
        seen.add(name)
        if claim is not None:
            errors.all_invalid(f"{path}.resourceClaimName", claim, formats.subdomain(claim))


def _extended(status: Object, spec: Object, errors: ErrorList) -> None:
    path, claim = "status.extendedResourceClaimStatus", status.get("resourceClaimName")
    mappings = status.get("requestMappings") or ()
    if not mappings:
        detail = "at least one request mapping is required"
        errors.required(f"{path}.requestMappings", detail)
    seen: set[tuple[str, ...]] = set()
    for at, mapping in enumerate(mappings):
        _mapping(mapping, spec, f"{path}.requestMappings[{at}]", errors)
        request = mapping.get("requestName") or ""
        errors.all_invalid(f"{path}.requestName", request, formats.label(request))
        key = tuple(mapping.get(name) or "" for name in _KEYS)
        for name, value in zip(_KEYS, key, strict=True) if key in seen else ():
            errors.duplicate(f"{path}.requestMappings[{at}].{name}", value)
        seen.add(key)
    if not claim:
        errors.required(f"{path}.resourceClaimName")
    else:
        errors.all_invalid(f"{path}.resourceClaimName", claim, formats.subdomain(claim))


_KEYS = ("containerName", "resourceName", "requestName")


def _mapping(mapping: Object, spec: Object, path: str, errors: ErrorList) -> None:
    """Validate the mapping from a container's resource to a request of the claim."""
    name, resource = mapping.get("containerName") or "", mapping.get("resourceName") or ""
    containers = [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]
    found = [container for container in containers if container.get("name") == name]
    places = "spec.initContainers.{0} or spec.containers.{0}"
    if not found:
        detail = f"must match the name of an entry in {places.format('name')}"
        errors.invalid(f"{path}.containerName", name, detail)
    elif resource not in ((found[-1].get("resources") or {}).get("requests") or {}):
        shown = places.format("resources.requests")
        detail = f"must match the extended resource name of an entry in {shown}"
        errors.invalid(f"{path}.resourceName", resource, detail)
