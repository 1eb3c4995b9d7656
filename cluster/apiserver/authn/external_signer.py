"""Signs service account tokens through an ExternalJWTSigner v1 plugin on a Unix socket.

This lets the key stay in an HSM or a cloud KMS. The plugin also provides the trusted keys, which
are fetched at startup, at its refresh interval, and when a token names an unknown key.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

import grpc
from cryptography.hazmat.primitives.serialization import load_der_public_key

from actors import prometheus
from actors.seams import Seams
from cluster.apiserver.authn import external_signer_pb2 as pb
from cluster.machinery import jwt, status
from cluster.machinery.errors import BadRequest
from cluster.machinery.jwt import VerifyingKey

log = logging.getLogger(__name__)

SERVICE = "/v1.ExternalJWTSigner/"
TIMEOUT_S, RETRY_S = 10.0, 10.0
LEAST_APART_S = 1.0
"""The minimum interval between key fetches, which limits the load from forged key IDs."""
MAX_ID_CHARS = 1024
ALGORITHMS = frozenset({"RS256", "ES256", "ES384", "ES512"})
MIN_LIFE_S = 600


class SignerError(Exception):
    """The plugin did not respond, or its response is invalid."""


class ExternalSigner:
    """A gRPC client for an external JWT signer. `endpoint` is a Unix socket: a path or @NAME."""

    def __init__(self, endpoint: str, seams: Seams) -> None:
        self._endpoint, self._clock = endpoint, seams.clock
        self._channel: grpc.aio.Channel | None = None
        self.fresh_s = RETRY_S
        self._looked_s = -math.inf
        self._lock = asyncio.Lock()
        self._calls: Counter[tuple[str, str]] = Counter()
        self._data_s = 0.0
        self.keys: Sequence[VerifyingKey] = ()
        self.published: Sequence[VerifyingKey] = ()
        self.longest_s = math.inf

    async def run(self) -> None:
        try:
            while True:
                try:
                    async with self._lock:
                        await self._learn()
                    wait_s = self.fresh_s
                except SignerError as error:
                    log.error("the token signer at %s failed: %s", self._endpoint, error)
                    wait_s = RETRY_S
                await self._clock.sleep(wait_s)
        finally:
            if self._channel is not None:
                await self._channel.close()
                self._channel = None

    async def sign(self, claims: Mapping[str, Any]) -> str:
        payload = jwt.encoded_claims(claims)
        try:
            asked = pb.SignJWTRequest(claims=payload)
            answer = await self._call("Sign", asked, pb.SignJWTResponse)
            token = f"{answer.header}.{payload}.{answer.signature}"
            await self._check(token)
        except SignerError as error:
            log.error("the token signer at %s failed: %s", self._endpoint, error)
            raise status.internal_error(f"failed to generate token: {error}") from error
        return token

    async def _check(self, token: str) -> None:
        """Check a new token's header. Its key may be newer than the keys that were fetched."""
        header = jwt.header_unverified(token)
        if problem := _header_problem(header):
            raise SignerError(f"while validating header: {problem}")
        key_id = header["kid"]
        if not self._verifies(token):
            await self._clock.sleep(
                max(0, self._looked_s + 1.1 * LEAST_APART_S - self._clock.now())
            )
            await self._refresh()
            if not self._verifies(token):
                log.warning("tokens of key %s are invalid until the signer lists that key", key_id)
        if _has(self.keys, key_id) and not _has(self.published, key_id):
            raise SignerError(
                f"while validating header: key used for signing JWT (kid: {key_id}) is excluded "
                "from OIDC discovery docs"
            )

    def _verifies(self, token: str) -> bool:
        try:
            jwt.verify(token, self.keys)
        except BadRequest:
            return False
        return True

    async def look_for(self, key_id: str) -> None:
        if not _has(self.keys, key_id):
            await self._refresh()

    async def _refresh(self) -> None:
        """Fetch the keys, unless a fetch has just finished or is in progress."""
        previous = self.keys
        async with self._lock:
            if self.keys is not previous or self._clock.now() - self._looked_s < LEAST_APART_S:
                return
            try:
                await self._learn()
            except SignerError as error:
                log.warning("failed to fetch the token signer's keys: %s", error)

    async def _learn(self) -> None:
        """Fetch the keys and the maximum token lifetime."""
        self._looked_s = self._clock.now()
        about = await self._call("Metadata", pb.MetadataRequest(), pb.MetadataResponse)
        if about.max_token_expiration_seconds < MIN_LIFE_S:
            raise SignerError(f"tokens must live for {MIN_LIFE_S} s at least")
        found = await self._call("FetchKeys", pb.FetchKeysRequest(), pb.FetchKeysResponse)
        if not found.keys or found.refresh_hint_seconds <= 0:
            raise SignerError("there must be keys, and a refresh_hint_seconds above 0")
        keys = [_key(each) for each in found.keys]
        hidden = {each.key_id for each in found.keys if each.exclude_from_oidc_discovery}
        self.keys = keys
        self.published = [key for key in keys if key.key_id not in hidden]
        self.longest_s = float(about.max_token_expiration_seconds)
        self.fresh_s = float(found.refresh_hint_seconds)
        self._data_s = found.data_timestamp.ToNanoseconds() / 1e9

    async def _call(self, name: str, asked: Any, kind: Any) -> Any:
        if self._channel is None:
            scheme = "unix-abstract" if self._endpoint.startswith("@") else "unix"
            address = f"{scheme}:{self._endpoint.removeprefix('@')}"
            self._channel = grpc.aio.insecure_channel(address)
        call = self._channel.unary_unary(
            SERVICE + name,
            request_serializer=type(asked).SerializeToString,
            response_deserializer=kind.FromString,
        )
        try:
            answer = await call(asked, timeout=TIMEOUT_S, wait_for_ready=True)
        except grpc.aio.AioRpcError as error:
            self._calls[name, error.code().name] += 1
            raise SignerError(f"{name}: {error.code().name}: {error.details()}") from error
        self._calls[name, "OK"] += 1
        return answer

    def metrics(self) -> Sequence[str]:
        start = "apiserver_externaljwt_"
        names = {"Sign": "sign_request_total", "FetchKeys": "fetch_keys_request_total"}
        fetched = prometheus.sample(f"{start}fetch_keys_data_timestamp", {}, f"{self._data_s:.3f}")
        return [fetched] + [
            prometheus.sample(start + names[name], {"code": code}, count)
            for (name, code), count in sorted(self._calls.items())
            if name in names
        ]


def _has(keys: Sequence[VerifyingKey], key_id: str) -> bool:
    return any(key.key_id == key_id for key in keys)


def _header_problem(header: Mapping[str, Any]) -> str:
    if header.get("typ") != "JWT":
        return "bad type: typ must be JWT"
    if not isinstance(key_id := header.get("kid"), str) or not _is_id(key_id):
        return f"kid must have 1 to {MAX_ID_CHARS} characters"
    if (algorithm := header.get("alg")) not in ALGORITHMS:
        return f'bad signing algorithm "{algorithm}": use {", ".join(sorted(ALGORITHMS))}'
    return "only alg, kid and typ are allowed" if header.keys() - {"alg", "kid", "typ"} else ""


def _is_id(text: str) -> bool:
    return 0 < len(text) <= MAX_ID_CHARS


def _key(found: pb.Key) -> VerifyingKey:
    try:
        key = jwt.verifying_key(load_der_public_key(found.key)).key
    except ValueError as error:
        raise SignerError(f"key {found.key_id!r} cannot be used: {error}") from error
    if not _is_id(found.key_id):
        raise SignerError(f"the id of a key must have 1 to {MAX_ID_CHARS} characters")
    return VerifyingKey(found.key_id, key)
