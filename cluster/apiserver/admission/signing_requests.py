"""Records the authenticated requester in certificate signing requests."""

from __future__ import annotations

from cluster.apiserver.admission.chain import Review

PLURAL = "certificatesigningrequests"


async def requester(review: Review) -> None:
    """Set the user fields of a new request, overriding whatever the client sent."""
    new = review.new
    if review.resource.plural != PLURAL or review.operation != "create" or new is None:
        return
    spec = new.setdefault("spec", {})
    for name in ("uid", "extra", "groups"):
        spec.pop(name, None)
    spec |= review.user.to_info()
