"""Prevents privilege escalation through roles and bindings.

As in Kubernetes, writing a role requires all its permissions in that scope, or the verb `escalate`
on it. Writing a binding requires all permissions of its role, or the verb `bind` on the role.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from cluster.apiserver.admission.chain import Review
from cluster.apiserver.authz import rules
from cluster.apiserver.authz.attributes import Attributes, Authorizer
from cluster.apiserver.authz.chain import MASTERS_GROUP
from cluster.apiserver.authz.rbac import GROUP, RbacAuthorizer
from cluster.apiserver.lookup import Lookup
from cluster.machinery import status
from cluster.machinery.meta import Object
from cluster.storage import offload

ROLES = ("roles", "clusterroles")
BINDINGS = ("rolebindings", "clusterrolebindings")
CLUSTER_WIDE: Mapping[str, Any] = {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}


class EscalationCheck:
    """The admission plugin that prevents privilege escalation through RBAC roles and bindings."""

    def __init__(self, rbac: RbacAuthorizer, authorizer: Authorizer, lookup: Lookup) -> None:
        self._rbac, self._authorizer, self._lookup = rbac, authorizer, lookup

    async def __call__(self, review: Review) -> None:
        new, plural = review.new, review.resource.plural
        if review.resource.group != GROUP or new is None or review.subresource:
            return
        if MASTERS_GROUP in review.user.groups:
            return
        if review.old is not None and _guarded_fields(new) == _guarded_fields(review.old):
            return
        if plural in ROLES:
            await self._check_role(review, new)
        elif plural in BINDINGS:
            await self._check_binding(review, new)

    async def _check_role(self, review: Review, new: Object) -> None:
        if await self._may(review, "escalate", review.resource.plural, review.name):
            return
        asked: Sequence[Any] = new.get("rules") or ()
        aggregations = (role.get("aggregationRule") or {} for role in (new, review.old or {}))
        if any(each.get("clusterRoleSelectors") for each in aggregations):
            asked = [*asked, CLUSTER_WIDE, {"verbs": ["*"], "nonResourceURLs": ["*"]}]
        await self._refuse_missing(review, asked, review.namespace)

    async def _check_binding(self, review: Review, new: Object) -> None:
        ref = new.get("roleRef") or {}
        plural = "clusterroles" if ref.get("kind") == "ClusterRole" else "roles"
        if await self._may(review, "bind", plural, ref.get("name", "")):
            return
        namespace = review.namespace if plural == "roles" else ""
        role = await self._lookup.find(f"{GROUP}/v1/{plural}", namespace, ref.get("name", ""))
        if role is None:
            raise status.not_found(f"{plural}.{GROUP}", ref.get("name", ""))
        await self._refuse_missing(review, role.get("rules") or (), review.namespace)

    async def _may(self, review: Review, verb: str, plural: str, name: str) -> bool:
        asked = Attributes(review.user, verb, "", GROUP, "v1", plural, "", review.namespace, name)
        return (await self._authorizer.decide(asked)).allowed

    async def _refuse_missing(
        self, review: Review, asked: Sequence[Mapping[str, Any]], namespace: str
    ) -> None:
        held = await self._rbac.rules(review.user, namespace)
        # A short rule can expand to billions of combinations of verbs, resources and names.
        missing = await offload.in_thread(partial(rules.uncovered, asked, held))
        if not missing:
            return
        groups = " ".join(f'"{group}"' for group in review.user.groups)
        text = (
            f'user "{review.user.name}" (groups=[{groups}]) is attempting to grant RBAC '
            "permissions not currently held:\n" + "\n".join(rules.shown(part) for part in missing)
        )
        raise status.forbidden(review.resource, review.name, text)


def _guarded_fields(obj: Object) -> Object:
    """Return all fields but the garbage collector's. A label can aggregate a role into another."""
    exempt = ("ownerReferences", "finalizers", "managedFields", "resourceVersion")
    metadata = {k: v for k, v in obj["metadata"].items() if k not in exempt}
    return {k: v for k, v in obj.items() if v} | {"metadata": metadata}
