"""Webhook token authentication: posts TokenReviews and caches the results briefly."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from typing import Any

from actors.seams import Seams
from cluster.apiserver.authn.user import InvalidToken, TokenIdentity, User
from cluster.apiserver.remote import KubeconfigWebhook, RemoteError
from cluster.apiserver.ttl_cache import TtlCache

API_VERSION = "authentication.k8s.io/v1"
TTL_S = 120.0
REMEMBERED = 4096


class WebhookTokens:
    """Authenticates bearer tokens by sending TokenReviews to a webhook.

    The config keys are `kubeconfig` (a path) and `ttl_s` (how long a success is cached, 120 seconds
    by default).
    """

    def __init__(self, seams: Seams, config: Mapping[str, Any]) -> None:
        self._webhook = KubeconfigWebhook(seams, config["kubeconfig"])
        self._ttl_s = float(config.get("ttl_s", TTL_S))
        self._known: TtlCache[TokenIdentity] = TtlCache(seams.clock, REMEMBERED)

    async def check(self, token: str, audiences: tuple[str, ...]) -> TokenIdentity | None:
        """Identify a token. Raises InvalidToken if the webhook rejects it or does not respond."""
        key = hashlib.sha256(token.encode()).digest(), audiences
        found = self._known.get(key)
        if found is None:
            found = await self._ask(token, audiences)
            self._known.put(key, found, self._ttl_s)
        return found

    async def _ask(self, token: str, audiences: tuple[str, ...]) -> TokenIdentity:
        spec = {"token": token, "audiences": list(audiences)}
        review = {"kind": "TokenReview", "apiVersion": API_VERSION, "spec": spec}
        try:
            status = (await self._webhook.post(review)).get("status") or {}
        except RemoteError as error:
            raise InvalidToken(f"webhook: {error}") from error
        if not status.get("authenticated"):
            raise InvalidToken(
                str(status.get("error") or "the webhook did not authenticate the token")
            )
        info = status.get("user") or {}
        extra = tuple((key, tuple(values)) for key, values in (info.get("extra") or {}).items())
        groups = tuple(info.get("groups") or ())
        user = User(str(info.get("username") or ""), groups, str(info.get("uid") or ""), extra)
        suited = tuple(a for a in status.get("audiences") or audiences if a in audiences)
        if not suited:
            raise InvalidToken("the token is not meant for these audiences")
        return TokenIdentity(user, suited)
