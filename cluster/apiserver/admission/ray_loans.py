"""Restricts `cluster.machinery.loans` to users with the verb `lend` on nodes.

A forged loan would take another tenant's GPU, or hide a pod's requests from the scheduler. No
namespace's Role can grant this permission, and controllers do not have it.
"""

from __future__ import annotations

from cluster.apiserver.admission.chain import About, Plugin, Review
from cluster.apiserver.authz.attributes import Attributes, Authorizer
from cluster.machinery import loans, status
from cluster.machinery.meta import Object


def plugin(authorizer: Authorizer) -> Plugin:
    async def admit(review: Review) -> None:
        if review.new is None or review.resource.group:
            return
        if _loan(review.new) == _loan(review.old):
            return
        attributes = Attributes(review.user, "lend", "", "", "v1", "nodes", "", "", "")
        decision = await authorizer.decide(attributes)
        if not decision.allowed:
            text = (
                f'changing the annotation {loans.ANNOTATION} needs the verb "lend" on nodes: '
                "omit the annotation from new pods, and leave it unchanged on existing pods"
            )
            raise status.forbidden(review.resource, review.name, text)

    return About(admit, "pods", "bindings")  # A Binding's annotations are copied to its pod.


def _loan(obj: Object | None) -> str | None:
    """Distinguish a missing annotation from an empty one, with which a Binding erases a loan."""
    annotations = ((obj or {}).get("metadata") or {}).get("annotations") or {}
    return annotations.get(loans.ANNOTATION)
