"""Authorizes changes to a ResourceClaim's status.

Schedulers may change the allocation, and drivers may change the status of their devices. As with
upstream's DRAResourceClaimGranularStatusAuthorization, permission for `resourceclaims/status` alone
is not enough.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from cluster.apiserver.admission.chain import Plugin, Review
from cluster.apiserver.authn import account_users
from cluster.apiserver.authn.user import User
from cluster.apiserver.authz.attributes import Attributes, Authorizer, refusal
from cluster.machinery import status
from cluster.machinery.claim_devices import identity
from cluster.machinery.meta import Object
from cluster.machinery.validators.field import ErrorList

GROUP, PLURAL = "resource.k8s.io", "resourceclaims"
NODE_NAME = "authentication.kubernetes.io/node-name"


def check(authorizer: Authorizer) -> Plugin:
    """Return the validating plugin that authorizes changes to a ResourceClaim's status."""

    async def plugin(review: Review) -> None:
        changed = (review.resource.group, review.resource.plural, review.subresource)
        if changed != (GROUP, PLURAL, "status") or review.new is None:
            return
        new, old = (((each or {}).get("status") or {}) for each in (review.new, review.old))
        errors = ErrorList()
        await _may_bind(review, authorizer, new, old, errors)
        if new.get("allocation"):
            await _may_tell_devices(review, authorizer, new, old, errors)
        if errors:
            raise status.invalid(review.resource.group_kind, review.name, errors)

    return plugin


async def _may_bind(
    review: Review, authorizer: Authorizer, new: Object, old: Object, errors: ErrorList
) -> None:
    if all(new.get(part) == old.get(part) for part in ("allocation", "reservedFor")):
        return
    asked = _attributes(review, review.verb, "binding", "", "")
    if why_not := await _refused(authorizer, [asked]):
        text = "changing status.allocation or status.reservedFor requires"
        wanted = f'resource="resourceclaims/binding", verb="{review.verb}" permission'
        errors.forbidden("status.allocation", f"{text} {wanted}: {why_not}")


async def _may_tell_devices(
    review: Review, authorizer: Authorizer, new: Object, old: Object, errors: ErrorList
) -> None:
    """Authorize device status changes. A driver on the claim's node needs fewer rights."""
    own = _node_of(new["allocation"]) and _node_of(new["allocation"]) == _node_of_user(review.user)
    prefixes = ("associated-node:", "arbitrary-node:") if own else ("arbitrary-node:",)
    verbs = [f"{prefix}{review.verb}" for prefix in prefixes]
    for driver in sorted(changed_drivers(new.get("devices") or (), old.get("devices") or ())):
        asked = [_attributes(review, v, "driver", review.namespace, driver) for v in verbs]
        if why_not := await _refused(authorizer, asked):
            text = 'changing status.devices requires resource="resourceclaims/driver"'
            wanted = f'verb="[{" ".join(verbs)}]" permission'
            errors.forbidden("status.devices", f"{text}, {wanted}: {why_not}")


def changed_drivers(new: Iterable[Object], old: Iterable[Object]) -> set[str]:
    """Return the names of the drivers whose device statuses were added, removed or changed."""
    before, after = ({identity(each): each for each in entries} for entries in (old, new))
    keys = before.keys() | after.keys()
    return {key[0] for key in keys if before.get(key) != after.get(key)}


async def _refused(authorizer: Authorizer, asked: list[Attributes]) -> str:
    """Return "" if any of the requests is authorized, or else the message of the first denial."""
    reasons = []
    for each in asked:
        decision = await authorizer.decide(each)
        if decision.allowed:
            return ""
        reasons.append(refusal(each, decision.reason).message)
    return reasons[0]


def _attributes(
    review: Review, verb: str, subresource: str, namespace: str, name: str
) -> Attributes:
    version = review.resource.version
    return Attributes(
        review.user, verb, "", GROUP, version, PLURAL, subresource, namespace, name
    )  # fmt: skip


def _node_of(allocation: Object) -> str:
    """Return the only node on which the claim can be used, or ""."""
    terms: Sequence[Object] = (allocation.get("nodeSelector") or {}).get("nodeSelectorTerms") or ()
    if len(terms) != 1 or terms[0].get("matchExpressions"):
        return ""
    fields: Sequence[Object] = terms[0].get("matchFields") or ()
    if len(fields) != 1 or len(fields[0].get("values") or ()) != 1:
        return ""
    field = fields[0]
    is_name = field.get("key") == "metadata.name" and field.get("operator") == "In"
    return str(field["values"][0]) if is_name else ""


def _node_of_user(user: User) -> str:
    """Return the node on which a service account's pod runs, or ""."""
    names = dict(user.extra).get(NODE_NAME) or ()
    is_account = user.name.startswith(account_users.PREFIX)
    return names[0] if is_account and len(names) == 1 else ""
