"""The signers of service account tokens, and the keys that are trusted."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Any, Protocol

from cluster.machinery import jwt
from cluster.machinery.jwt import VerifyingKey


class Signer(Protocol):
    """Signs service account tokens.

    `keys` contains all trusted keys, and `published` contains the keys listed in OIDC discovery.
    """

    @property
    def keys(self) -> Sequence[VerifyingKey]: ...

    @property
    def published(self) -> Sequence[VerifyingKey]: ...

    @property
    def longest_s(self) -> float:
        """The maximum lifetime of a token."""
        ...

    @property
    def fresh_s(self) -> float:
        """How long clients may cache the published keys."""
        ...

    async def sign(self, claims: Mapping[str, Any]) -> str:
        """Sign claims and return the token. Raises ApiError if that is currently impossible."""
        ...

    async def look_for(self, key_id: str) -> None:
        """Refresh the trusted keys after a token has referred to an unknown key ID."""
        ...

    def metrics(self) -> Sequence[str]:
        """Return the metrics as lines of Prometheus text."""
        ...

    async def run(self) -> None:
        """Keep the keys up to date until cancelled. Returns immediately if they never change."""
        ...


class OwnKeys:
    """A signer that uses a local PEM key, and can trust additional keys from other files."""

    longest_s, fresh_s = math.inf, 3600.0

    def __init__(self, signing_key: bytes, more: Sequence[str]) -> None:
        self._key = jwt.SigningKey(signing_key)
        self.keys = [self._key.public]
        for path in more:
            with open(path, "rb") as file:
                known = {key.key_id for key in self.keys}
                self.keys += [k for k in jwt.public_keys(file.read()) if k.key_id not in known]

    @property
    def published(self) -> Sequence[VerifyingKey]:
        return self.keys

    async def sign(self, claims: Mapping[str, Any]) -> str:
        return self._key.sign(claims)

    async def look_for(self, key_id: str) -> None:
        """Do nothing, because all keys are known."""

    def metrics(self) -> Sequence[str]:
        return ()

    async def run(self) -> None:
        """Do nothing, because the keys never change."""
