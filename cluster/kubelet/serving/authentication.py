"""Authenticates kubelet clients by certificate, or by token through a TokenReview.

Token results are cached briefly, as in upstream's webhook mode.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from typing import Any

from actors.seams import Seams
from cluster.client import Client
from cluster.kubelet.serving.http_server import Request
from cluster.machinery.resources import find

User = tuple[str, tuple[str, ...]]
"""A user name and its groups."""

KEPT_S = 120.0
REMEMBERED = 1024
REVIEWS = find("authentication.k8s.io/v1/tokenreviews")


class Unauthenticated(Exception):
    """The request has neither a client certificate nor a valid token."""


class DelegatedAuthentication:
    def __init__(self, client: Client, seams: Seams) -> None:
        self._client, self._clock = client, seams.clock
        self._known: dict[bytes, tuple[float, User | None]] = {}

    async def who(self, request: Request) -> User:
        """Identify the client. Raises Unauthenticated, ApiError or ClientError."""
        if request.peer:
            return identity(request.peer)
        scheme, _, token = request.headers.get("authorization", "").partition(" ")
        found = await self._holder(token.strip()) if scheme.lower() == "bearer" else None
        if found is None:
            raise Unauthenticated
        return found

    async def _holder(self, token: str) -> User | None:
        key = hashlib.sha256(token.encode()).digest()
        known = self._known.get(key)
        if known is not None and known[0] > self._clock.now():
            return known[1]
        found = await self._ask(token)
        if len(self._known) >= REMEMBERED:
            self._known.clear()
        self._known[key] = self._clock.now() + KEPT_S, found
        return found

    async def _ask(self, token: str) -> User | None:
        review = {
            "kind": "TokenReview",
            "apiVersion": "authentication.k8s.io/v1",
            "spec": {"token": token},
        }
        status = (await self._client.create(REVIEWS, review)).get("status") or {}
        if not status.get("authenticated"):
            return None
        user = status.get("user") or {}
        return str(user.get("username") or ""), tuple(user.get("groups") or ())


def identity(certificate: Mapping[str, Any]) -> User:
    """Return the common name and organizations of a certificate from `ssl.getpeercert`."""
    pairs = [pair for relative in certificate.get("subject", ()) for pair in relative]
    names = [value for key, value in pairs if key == "commonName"]
    groups = tuple(value for key, value in pairs if key == "organizationName")
    return (names[0] if names else ""), groups
