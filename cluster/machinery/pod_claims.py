"""Finds the ResourceClaims of a pod, both those that it names and those generated for it."""

from __future__ import annotations

from cluster.machinery.meta import Object


def names(pod: Object) -> dict[str, str]:
    """Map each claim's name in the pod to the name of its ResourceClaim.

    The value is "" if the template generates no claim for this pod. Claims that have not been
    generated yet are missing.
    """
    statuses = (pod.get("status") or {}).get("resourceClaimStatuses") or ()
    made = {each["name"]: each.get("resourceClaimName") or "" for each in statuses}
    asked = pod["spec"].get("resourceClaims") or ()
    named = {each["name"]: each.get("resourceClaimName") for each in asked}
    return {name: claim or made[name] for name, claim in named.items() if claim or name in made}


def of_extended_resources(pod: Object) -> Object:
    """Return the scheduler's status for the claim that backs the pod's extended resources."""
    return (pod.get("status") or {}).get("extendedResourceClaimStatus") or {}


def existing(pod: Object) -> list[str]:
    """Return the names of all ResourceClaims that the pod uses."""
    for_resources = of_extended_resources(pod).get("resourceClaimName")
    return [claim for claim in (*names(pod).values(), for_resources) if claim]
