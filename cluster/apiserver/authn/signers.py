"""Who signs the tokens of service accounts, and whose signatures are believed."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Any, Protocol

from cluster.machinery import jwt
from cluster.machinery.jwt import VerifyingKey


class Signer(Protocol):
    """`keys`: all that are believed; `published`: those that others are told."""

    @property
    def keys(self) -> Sequence[VerifyingKey]: ...

    @property
    def published(self) -> Sequence[VerifyingKey]: ...

    @property
    def longest_s(self) -> float:
        """How long a token may live."""
        ...

    @property
    def fresh_s(self) -> float:
        """How long others may go by the keys that they were told."""
        ...

    async def sign(self, claims: Mapping[str, Any]) -> str:
        """The token. Raises ApiError if it cannot be had now."""
        ...

    async def look_for(self, key_id: str) -> None:
        """A token names a key that may be new."""
        ...

    def metrics(self) -> Sequence[str]:
        """Lines for Prometheus."""
        ...

    async def run(self) -> None:
        """Follow changes of the keys, until cancelled or if there are none."""
        ...


class OwnKeys:
    """The key that signs, as PEM, and the files of further ones that are still believed."""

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
        """They are all known."""

    def metrics(self) -> Sequence[str]:
        return ()

    async def run(self) -> None:
        """They stay as they are."""
