"""Authenticates and authorizes a component's clients through the API server.

The results of TokenReviews and SubjectAccessReviews are cached, as in upstream's webhook mode.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping
from typing import Any

from actors.seams import Clock
from cluster.client.rest import Client
from cluster.machinery import resources
from cluster.machinery.codec import json_codec
from cluster.machinery.meta import Object

User = tuple[str, tuple[str, ...]]
"""A user name and its groups."""

_TOKENS = "authentication.k8s.io/v1/tokenreviews"
_ACCESS = "authorization.k8s.io/v1/subjectaccessreviews"
_TOKEN_S, _ALLOWED_S, _DENIED_S = 120.0, 300.0, 30.0
_CACHED_MAX = 1024


class Unauthenticated(Exception):
    """The request has neither a client certificate nor a valid token."""


class Reviews:
    """Methods raise ApiError or ClientError if a review fails."""

    def __init__(self, client: Client, clock: Clock) -> None:
        self._client, self._clock = client, clock
        self._cache: dict[bytes, tuple[float, Object]] = {}

    async def authenticate(self, headers: Mapping[str, str]) -> User:
        """Return the user of a request's bearer token. Raises Unauthenticated."""
        scheme, _, token = headers.get("authorization", "").strip().partition(" ")
        if scheme.lower() != "bearer" or not token:
            raise Unauthenticated
        status = await self._review(_TOKENS, {"token": token.strip()}, lambda _: _TOKEN_S)
        if not status.get("authenticated"):
            raise Unauthenticated
        user = status.get("user") or {}
        return str(user.get("username") or ""), tuple(user.get("groups") or ())

    async def allows(self, user: User, attributes: Object) -> bool:
        """Authorize a user. `attributes` has `resourceAttributes` or `nonResourceAttributes`."""
        name, groups = user
        if "system:masters" in groups:
            return True
        if not name:
            return False
        spec = {"user": name, "groups": sorted({*groups, "system:authenticated"}), **attributes}
        status = await self._review(
            _ACCESS, spec, lambda status: _ALLOWED_S if status.get("allowed") else _DENIED_S
        )
        return bool(status.get("allowed"))

    async def _review(self, name: str, spec: Object, ttl_s: Callable[[Object], float]) -> Object:
        key = hashlib.sha256(json_codec.encode(spec)).digest()
        if (cached := self._cache.get(key)) and cached[0] > self._clock.now():
            return cached[1]
        resource = resources.find(name)
        review = {"kind": resource.kind, "apiVersion": resource.api_version, "spec": spec}
        status = (await self._client.create(resource, review)).get("status") or {}
        if len(self._cache) >= _CACHED_MAX:
            self._cache.clear()
        self._cache[key] = self._clock.now() + ttl_s(status), status
        return status


def identity(certificate: Mapping[str, Any]) -> User:
    """Return the common name and organizations of a certificate from `ssl.getpeercert`."""
    pairs = [pair for relative in certificate.get("subject", ()) for pair in relative]
    names = [value for key, value in pairs if key == "commonName"]
    groups = tuple(value for key, value in pairs if key == "organizationName")
    return (names[0] if names else ""), groups
