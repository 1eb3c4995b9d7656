"""Allows admin access to devices only in namespaces that have the admin access label.

A claim with admin access can use devices that are allocated to other claims, so permission to
create claims is not enough. This is upstream's DRAAdminAccess check, which cannot be disabled.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping

from cluster.apiserver.admission.chain import Plugin, Review
from cluster.machinery import status
from cluster.machinery.conversion import beta
from cluster.machinery.meta import Object
from cluster.machinery.scale import at
from cluster.machinery.validators.field import ErrorList

LABEL = "resource.kubernetes.io/admin-access"
FindLabels = Callable[[str], Awaitable[Mapping[str, str]]]
"""Returns the labels of a namespace."""
PATHS = {
    "resourceclaims": ("spec", "devices"),
    "resourceclaimtemplates": ("spec", "spec", "devices"),
}
"""Requests are immutable, so only creations are checked."""
_RESULTS = ("status", "allocation", "devices", "results")


def check(find_labels: FindLabels) -> Plugin:
    """Return the plugin that rejects admin access to devices in unlabelled namespaces."""

    async def plugin(review: Review) -> None:
        if not (fields := _new_admin_fields(review)):
            return
        if (await find_labels(review.namespace)).get(LABEL) == "true":
            return
        errors = ErrorList()
        for where in fields:
            text = f"admin access to devices requires the `{LABEL}: true` label on the containing"
            errors.forbidden(where, f"{text} namespace")
        raise status.invalid(review.resource.group_kind, review.name, errors)

    return plugin


def _new_admin_fields(review: Review) -> list[str]:
    """Return the paths at which a write requests or allocates admin access."""
    if review.resource.group != "resource.k8s.io" or review.new is None:
        return []
    if review.old is None:
        indexes = _asked(beta.to_stable(review.new), PATHS[review.resource.plural])
        return [f"spec.devices.requests[{index}].adminAccess" for index in indexes]
    indexes = [] if _allocated(review.old) else _allocated(review.new)[:1]
    return [f"{'.'.join(_RESULTS)}[{index}].adminAccess" for index in indexes]


def _allocated(claim: Object) -> list[int]:
    return [
        index for index, each in enumerate(at(claim, _RESULTS) or ()) if each.get("adminAccess")
    ]


def _asked(obj: Object, path: tuple[str, ...]) -> list[int]:
    """Return the indexes of the requests with adminAccess."""
    requests = at(obj, (*path, "requests")) or ()
    return [n for n, each in enumerate(requests) if (each.get("exactly") or {}).get("adminAccess")]
