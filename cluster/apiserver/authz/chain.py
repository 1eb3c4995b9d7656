"""Runs authorizers in order. The first one with an opinion decides."""

from __future__ import annotations

from collections.abc import Sequence

from cluster.apiserver.authz.attributes import (
    ALLOW,
    NO_OPINION,
    NONE,
    Attributes,
    Authorizer,
    Decision,
)
from cluster.apiserver.authz.metrics import AuthorizationMetrics

MASTERS_GROUP = "system:masters"
ALWAYS_ALLOWED = ("/healthz", "/livez", "/readyz")
"""Like upstream's --authorization-always-allow-paths, since probes precede any role."""


class Superusers:
    """Allows every request from a member of system:masters, regardless of roles."""

    async def decide(self, asked: Attributes) -> Decision:
        return Decision(ALLOW) if MASTERS_GROUP in asked.user.groups else NONE


class AlwaysAllowedPaths:
    """Allows health checks without any permission."""

    async def decide(self, asked: Attributes) -> Decision:
        return Decision(ALLOW) if not asked.resource and _always(asked.path) else NONE


def _always(path: str) -> bool:
    return path in ALWAYS_ALLOWED


class Constant:
    """Makes the same decision for every request."""

    def __init__(self, decision: Decision) -> None:
        self._decision = decision

    async def decide(self, asked: Attributes) -> Decision:
        return self._decision


CONSTANT_MODES = {
    "AlwaysAllow": Constant(Decision(ALLOW)),
    "AlwaysDeny": Constant(Decision(NO_OPINION, "Everything is forbidden.")),
}


class AuthorizerChain:
    """Runs authorizers in order until one allows or denies the request.

    If no authorizer has an opinion, the request is denied with all their reasons.
    """

    def __init__(self, authorizers: Sequence[Authorizer]) -> None:
        self._authorizers = tuple(authorizers)
        self.metrics = AuthorizationMetrics()

    def replace(self, authorizers: Sequence[Authorizer]) -> None:
        """Replace the chain's authorizers, for example after a configuration reload."""
        self._authorizers = tuple(authorizers)

    async def decide(self, asked: Attributes) -> Decision:
        reasons, error = list[str](), ""
        for authorizer in self._authorizers:
            decision = await authorizer.decide(asked)
            if decision.outcome != NO_OPINION:
                return decision
            error = error or decision.error
            if decision.reason:
                reasons.append(decision.reason)
        return Decision(NO_OPINION, "\n".join(reasons), error) if reasons or error else NONE
