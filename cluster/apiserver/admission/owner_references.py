"""OwnerReferencesPermissionEnforcement: requires permission to change owner references.

An owner reference can cause garbage collection, so changing an object's owners requires permission
to delete the object. Setting blockOwnerDeletion requires permission to update the owner's
finalizers. raykube's lifetime annotations need the same permission as owners.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from cluster.apiserver.admission.chain import Plugin, Review
from cluster.apiserver.authz.attributes import Attributes, Authorizer
from cluster.machinery import lifetimes, status
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource

FindKind = Callable[[str, str], Resource | None]
"""Returns the resource of an apiVersion and kind."""


def plugin(authorizer: Authorizer, find_kind: FindKind) -> Plugin:
    async def admit(review: Review) -> None:
        if review.new and review.old and _lifetime(review.new) != _lifetime(review.old):
            await _may_delete(review, authorizer, "a lifetime")
        if review.new is None or review.subresource:
            return
        new, old = _references(review.new), _references(review.old)
        if new == old:
            return
        if review.operation == "update":
            await _may_delete(review, authorizer, "an ownerRef")
        for reference in _newly_blocking(new, old):
            await _may_block(review, authorizer, find_kind, reference)

    return admit


def _lifetime(obj: Object) -> list[str | None]:
    annotations = (obj.get("metadata") or {}).get("annotations") or {}
    return [annotations.get(name) for name in lifetimes.ANNOTATIONS]


async def _may_delete(review: Review, authorizer: Authorizer, field: str) -> None:
    resource = review.resource
    asked = Attributes(
        review.user, "delete", "", resource.group, resource.version, resource.plural, "",
        review.namespace, review.name,
    )  # fmt: skip
    decision = await authorizer.decide(asked)
    if not decision.allowed:
        text = f"cannot set {field} on a resource you can't delete: {decision.reason}, <nil>"
        raise status.forbidden(resource, review.name, text)


async def _may_block(
    review: Review, authorizer: Authorizer, find_kind: FindKind, reference: Object
) -> None:
    text = (
        "cannot set blockOwnerDeletion if an ownerReference refers to a resource you can't set "
        "finalizers on"
    )
    owner = find_kind(reference.get("apiVersion", ""), reference.get("kind", ""))
    if owner is None:
        shown = f"{reference.get('apiVersion')}, Kind={reference.get('kind')}"
        text = (
            f"cannot set blockOwnerDeletion in this case because cannot find RESTMapping: {shown}"
        )
        raise status.forbidden(review.resource, review.name, text)
    asked = Attributes(
        review.user, "update", "", owner.group, owner.version, owner.plural, "finalizers",
        review.namespace if owner.namespaced else "", reference.get("name", ""),
    )  # fmt: skip
    decision = await authorizer.decide(asked)
    if not decision.allowed:
        raise status.forbidden(review.resource, review.name, f"{text}: {decision.reason}, <nil>")


def _references(obj: Object | None) -> list[Object]:
    return ((obj or {}).get("metadata") or {}).get("ownerReferences") or []


def _newly_blocking(new: list[Object], old: list[Object]) -> Iterator[Object]:
    blocked = {each.get("uid") for each in old if each.get("blockOwnerDeletion")}
    for each in new:
        if each.get("blockOwnerDeletion") and each.get("uid") not in blocked:
            yield each
