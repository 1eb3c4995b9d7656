"""Verifies the ID tokens of an OpenID Connect issuer, whose keys are discovered and cached."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from typing import Any, Literal

from cluster.apiserver import remote
from cluster.apiserver.authn.claims import ClaimMappings
from cluster.apiserver.authn.user import InvalidToken, TokenIdentity
from cluster.apiserver.egress import Egress
from cluster.machinery import jwt
from cluster.machinery.codec import json_codec
from cluster.machinery.errors import BadRequest
from cluster.machinery.jwt import ALGORITHMS

log = logging.getLogger(__name__)

DISCOVERY = "/.well-known/openid-configuration"
REFETCH_S = 10.0
"""The minimum interval between key fetches, which limits the load from forged key IDs."""
LEEWAY_S = 10.0


class JwtIssuer:
    """Verifies the tokens of one issuer in the `jwt` list of an AuthenticationConfiguration.

    `signingAlgorithms` is an internal field that supports the legacy `oidc` settings. Issuers from
    the configuration file accept any algorithm that their keys support.
    """

    def __init__(self, egress: Egress, config: Mapping[str, Any]) -> None:
        """Create the verifier. Raises KeyError or ValueError if the config is invalid."""
        issuer = self.source = config["issuer"]
        self._seams, self.url = egress.direct, str(issuer["url"])
        self._discovery = str(issuer.get("discoveryURL") or self.url.rstrip("/") + DISCOVERY)
        self._authority = str(issuer.get("certificateAuthority") or "")
        for url in (self.url, self._discovery):
            if not url.startswith("https://"):
                raise ValueError(f"oidc: the issuer must be an https URL: {url}")
        if selector := issuer.get("egressSelectorType"):
            if selector not in egress.selected:
                text = f'oidc: egress "{selector}" is not configured: remove egressSelectorType'
                raise ValueError(f"{text}, or add the name to egress_selector_config")
            self._seams = egress.selected[selector]
        self._audiences = _audiences(issuer)
        self._algorithms = frozenset(config.get("signingAlgorithms") or ALGORITHMS)
        if not self._algorithms <= ALGORITHMS:
            raise ValueError(f"oidc: only {', '.join(sorted(ALGORITHMS))} are supported")
        self._mappings = ClaimMappings(config)
        self._keys: list[jwt.VerifyingKey] = []
        self._fetched_s = float("-inf")
        self.key_set = ""
        """The key set as it was last fetched."""
        self.fetches: dict[Literal["success", "failure"], float] = {}
        """The wall times of the last successful and the last failed fetch."""
        self._lock = asyncio.Lock()

    def inherit_keys(self, previous: JwtIssuer) -> None:
        """Keep accepting tokens after a reload, even if the issuer is unreachable."""
        self._keys, self.key_set, self.fetches = previous._keys, previous.key_set, previous.fetches

    async def check(self, token: str, audiences: tuple[str, ...]) -> TokenIdentity | None:
        """Verify a token. Returns None if it has another issuer; raises InvalidToken if invalid."""
        try:
            if jwt.claims_unverified(token).get("iss") != self.url:
                return None
        except BadRequest:
            return None
        claims = await self._verified(token)
        self._refuse_times(claims)
        meant = claims.get("aud")
        if self._audiences.isdisjoint(meant if isinstance(meant, list) else [meant]):
            raise InvalidToken(f"oidc: expected audience in {sorted(self._audiences)}, got {meant}")
        return TokenIdentity(self._mappings.user(claims))

    async def _verified(self, token: str) -> dict[str, Any]:
        try:
            return jwt.verify(token, self._keys, self._algorithms)
        except BadRequest:
            await self._fetch()
        try:
            return jwt.verify(token, self._keys, self._algorithms)
        except BadRequest as error:
            raise InvalidToken(f"oidc: {error}") from error

    async def _fetch(self) -> None:
        """Fetch the issuer's keys, unless they were fetched very recently."""
        async with self._lock:
            now_s = self._seams.clock.now()
            if now_s - self._fetched_s < REFETCH_S:
                return
            self._fetched_s = now_s
            try:
                self._keys = await self._fetched()
            except (remote.RemoteError, BadRequest) as error:
                log.warning("oidc: failed to fetch the keys of %s: %s", self.url, error)
                self.fetches["failure"] = self._seams.clock.wall()
            else:
                self.fetches["success"] = self._seams.clock.wall()

    async def discover(self) -> str:
        """Return the URL of the issuer's keys. Raises RemoteError or BadRequest."""
        document = json_codec.decode(
            await remote.get(self._seams, self._discovery, self._authority)
        )
        if document.get("issuer") != self.url:
            raise remote.RemoteError(f"{self._discovery} is of issuer {document.get('issuer')!r}")
        return str(document.get("jwks_uri"))

    async def _fetched(self) -> list[jwt.VerifyingKey]:
        data = await remote.get(self._seams, await self.discover(), self._authority)
        read = [jwt.from_jwk(each) for each in json_codec.decode(data).get("keys") or ()]
        self.key_set = data.decode(errors="replace")
        return [key for key in read if key is not None]

    def _refuse_times(self, claims: Mapping[str, Any]) -> None:
        now_s = self._seams.clock.wall()
        ends, begins = claims.get("exp"), claims.get("nbf", 0)
        if not isinstance(ends, int | float) or ends <= now_s:
            raise InvalidToken("oidc: token is expired")
        if not isinstance(begins, int | float) or begins > now_s + LEEWAY_S:
            raise InvalidToken("oidc: token is not valid yet")


def _audiences(issuer: Mapping[str, Any]) -> frozenset[str]:
    found = frozenset(str(each) for each in issuer.get("audiences") or ())
    if not found:
        raise ValueError("issuer.audiences: at least one audience is required")
    if len(found) > 1 and issuer.get("audienceMatchPolicy") != "MatchAny":
        raise ValueError("issuer.audienceMatchPolicy must be MatchAny for multiple audiences")
    return found
