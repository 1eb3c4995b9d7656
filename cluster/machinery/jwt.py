"""JSON Web Tokens (RFC 7519), and keys as JWKs.

A key is used only with the algorithms that suit it: what a token says of itself decides nothing.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

import orjson
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from cluster.machinery import jwt_signatures
from cluster.machinery.errors import BadRequest
from cluster.machinery.jwt_signatures import ALGORITHMS, CURVES, PrivateKey, PublicKey

MAX_TOKEN_CHARS = 64 * 1024


@dataclass(frozen=True)
class VerifyingKey:
    """A public key under its key id."""

    key_id: str
    key: PublicKey

    @property
    def algorithm(self) -> str:
        """That we sign with."""
        return jwt_signatures.suited(self.key)[0]


class SigningKey:
    """A private key (PEM)."""

    def __init__(self, pem: bytes) -> None:
        key = serialization.load_pem_private_key(pem, None)
        if not isinstance(key, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey):
            raise ValueError("tokens are signed with an RSA or an elliptic curve key")
        self._key: PrivateKey = key
        self.public = verifying_key(key.public_key())

    def sign(self, claims: Mapping[str, Any]) -> str:
        """The token."""
        header = {"alg": self.public.algorithm, "kid": self.public.key_id}
        signed = f"{_encoded(orjson.dumps(header))}.{encoded_claims(claims)}"
        return f"{signed}.{_encoded(jwt_signatures.sign(self._key, signed.encode()))}"


def new_signing_key() -> bytes:
    """A fresh ES256 key as PEM."""
    return ec.generate_private_key(ec.SECP256R1()).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )


def verifying_key(key: PublicKey) -> VerifyingKey:
    """Its id is upstream's: the SHA-256 of the key in DER form, base64url. Raises ValueError for a
    key that suits no algorithm."""
    jwt_signatures.suited(key)
    der = key.public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    return VerifyingKey(_encoded(hashlib.sha256(der).digest()), key)


def public_keys(pem: bytes) -> list[VerifyingKey]:
    """Return the key of a PEM file that holds a public key, a private key or a certificate."""
    if b"PRIVATE KEY" in pem:
        return [SigningKey(pem).public]
    certificate = x509.load_pem_x509_certificate(pem) if b"BEGIN CERTIFICATE" in pem else None
    key = certificate.public_key() if certificate else serialization.load_pem_public_key(pem)
    if not isinstance(key, ec.EllipticCurvePublicKey | rsa.RSAPublicKey):
        raise ValueError("tokens are verified with an RSA or an elliptic curve key")
    return [verifying_key(key)]


def encoded_claims(claims: Mapping[str, Any]) -> str:
    """The second part of a token."""
    return _encoded(orjson.dumps(claims))


def header_unverified(token: str) -> dict[str, Any]:
    """The first part; BadRequest if it is no token."""
    return _parts(token)[0]


def claims_unverified(token: str) -> dict[str, Any]:
    """What the token says, true or not; BadRequest if it is no token."""
    return _parts(token)[1]


def verify(
    token: str, keys: Iterable[VerifyingKey], algorithms: Container[str] = ALGORITHMS
) -> dict[str, Any]:
    """The claims, if a key has signed them by one of the algorithms; BadRequest otherwise.

    Times and audiences are for the caller to check.
    """
    header, claims, signed, signature = _parts(token)
    id_, algorithm = header.get("kid"), str(header.get("alg"))
    for key in keys if algorithm in algorithms else ():
        suits = algorithm in jwt_signatures.suited(key.key)
        if not suits or (id_ and key.key_id and id_ != key.key_id):
            continue
        if jwt_signatures.is_valid(algorithm, key.key, signed, signature):
            return claims
    raise BadRequest("the token's signature is not of a known key")


def _parts(token: str) -> tuple[dict[str, Any], dict[str, Any], bytes, bytes]:
    pieces = token.split(".")
    if len(pieces) != 3 or len(token) > MAX_TOKEN_CHARS:
        raise BadRequest("not a JSON web token")
    try:
        header, claims = (orjson.loads(_decoded(piece)) for piece in pieces[:2])
        signature = _decoded(pieces[2])
    except ValueError as error:
        raise BadRequest("not a JSON web token") from error
    if not isinstance(header, dict) or not isinstance(claims, dict) or "crit" in header:
        raise BadRequest("not a JSON web token")
    return header, claims, f"{pieces[0]}.{pieces[1]}".encode(), signature


def _encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def _decoded(text: str) -> bytes:
    return base64.b64decode(text + "=" * (-len(text) % 4), b"-_", validate=True)


def to_jwk(key: VerifyingKey) -> dict[str, str]:
    """A public key as it stands in a JWKS."""
    common = {"use": "sig", "kid": key.key_id, "alg": key.algorithm}
    if isinstance(key.key, rsa.RSAPublicKey):
        numbers = key.key.public_numbers()
        return {**common, "kty": "RSA", "n": _number(numbers.n), "e": _number(numbers.e)}
    point, curve = key.key.public_numbers(), jwt_signatures.curve_of(key.key)
    x, y = (_encoded(value.to_bytes(curve.bytes, "big")) for value in (point.x, point.y))
    return {**common, "kty": "EC", "crv": curve.name, "x": x, "y": y}


def from_jwk(jwk: Mapping[str, Any]) -> VerifyingKey | None:
    """None for a key of a kind that is not supported; BadRequest if it is broken."""
    try:
        if jwk.get("kty") == "RSA":
            numbers = rsa.RSAPublicNumbers(_integer(jwk["e"]), _integer(jwk["n"]))
            return VerifyingKey(str(jwk.get("kid", "")), numbers.public_key())
        curve = next((curve.curve for curve in CURVES if curve.name == jwk.get("crv")), None)
        if jwk.get("kty") == "EC" and curve is not None:
            x, y = _integer(jwk["x"]), _integer(jwk["y"])
            point = ec.EllipticCurvePublicNumbers(x, y, curve)
            return VerifyingKey(str(jwk.get("kid", "")), point.public_key())
    except (KeyError, ValueError, TypeError) as error:
        raise BadRequest(f"the key cannot be read: {error}") from error
    return None


def _number(value: int) -> str:
    return _encoded(value.to_bytes((value.bit_length() + 7) // 8, "big"))


def _integer(text: str) -> int:
    return int.from_bytes(_decoded(text), "big")
