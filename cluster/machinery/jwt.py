"""Signs and verifies JSON Web Tokens (RFC 7519) with PyJWT, and handles their keys.

A key is used only with the algorithms that match its type, regardless of the token's header.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, cast

import orjson
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from jwt import PyJWK, PyJWS, PyJWTError
from jwt.utils import base64url_encode

from cluster.machinery.errors import BadRequest

PublicKey = ec.EllipticCurvePublicKey | rsa.RSAPublicKey
MAX_TOKEN_CHARS = 64 * 1024
_OF_RSA = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512")
_OF_CURVES = {"secp256r1": "ES256", "secp384r1": "ES384", "secp521r1": "ES512"}
_JWK_CURVES = ("P-256", "P-384", "P-521")
ALGORITHMS = frozenset({*_OF_RSA, *_OF_CURVES.values()})
_COMPACT = re.compile(r"[\w-]+\.[\w-]+\.[\w-]*", re.ASCII)
"""Older releases of PyJWT skip characters outside base64url, which would make tokens malleable."""
_JWS = PyJWS(algorithms=sorted(ALGORITHMS))


def suited(key: object) -> tuple[str, ...]:
    """Return the algorithms that a public key supports, with the signing algorithm first.

    Raises ValueError if the key type is not supported.
    """
    if isinstance(key, rsa.RSAPublicKey):
        return _OF_RSA
    if not isinstance(key, ec.EllipticCurvePublicKey):
        raise ValueError("tokens need an RSA or an elliptic curve key")
    if key.curve.name not in _OF_CURVES:
        known = ", ".join(_JWK_CURVES)
        raise ValueError(f"elliptic curve keys must be on one of the curves {known}")
    return (_OF_CURVES[key.curve.name],)


def _to_pyjwk(key: Any, algorithm: str) -> PyJWK:
    """Wrap a key for one algorithm. PyJWT 2.16 deprecates passing a key directly."""
    jwk = _JWS.get_algorithm_by_name(algorithm).to_jwk(key, as_dict=True)
    return PyJWK(jwk, algorithm)


@dataclass(frozen=True)
class VerifyingKey:
    """A public key with its key ID."""

    key_id: str
    key: PublicKey

    @property
    def algorithm(self) -> str:
        """Return the algorithm that raykube uses to sign tokens with this key pair."""
        return suited(self.key)[0]


class SigningKey:
    """A private key, read from PEM. An unsupported key type raises ValueError."""

    def __init__(self, pem: bytes) -> None:
        private_key = serialization.load_pem_private_key(pem, None)
        self.public = verifying_key(private_key.public_key())
        try:
            self._key = _to_pyjwk(private_key, self.public.algorithm)
        except PyJWTError as error:  # For example, an RSA key with more than two primes.
            advice = "use a different RSA or ECDSA key"
            raise ValueError(f"cannot sign tokens with this key: {error}; {advice}") from error

    def sign(self, claims: Mapping[str, Any]) -> str:
        """Return a signed token. As in Kubernetes, its header has no `typ`."""
        header = {"kid": self.public.key_id, "typ": None}
        return _JWS.encode(orjson.dumps(claims), self._key, self.public.algorithm, header)


def new_signing_key() -> bytes:
    """Generate an ES256 key, as PEM."""
    return ec.generate_private_key(ec.SECP256R1()).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )


def verifying_key(key: Any) -> VerifyingKey:
    """Pair a public key with its Kubernetes key ID, the SHA-256 hash of its DER encoding.

    Raises ValueError if the key type is not supported.
    """
    suited(key)
    der = key.public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    return VerifyingKey(base64url_encode(hashlib.sha256(der).digest()).decode(), key)


def public_keys(pem: bytes) -> list[VerifyingKey]:
    """Return the key of a PEM file that holds a public key, a private key or a certificate."""
    if b"PRIVATE KEY" in pem:
        return [SigningKey(pem).public]
    certificate = x509.load_pem_x509_certificate(pem) if b"BEGIN CERTIFICATE" in pem else None
    key = certificate.public_key() if certificate else serialization.load_pem_public_key(pem)
    return [verifying_key(key)]


def encoded_claims(claims: Mapping[str, Any]) -> str:
    """Encode claims as the second part of a token."""
    return base64url_encode(orjson.dumps(claims)).decode()


def header_unverified(token: str) -> dict[str, Any]:
    """Return a token's header without checking its signature. Raises BadRequest."""
    return _parse(token)[0]


def claims_unverified(token: str) -> dict[str, Any]:
    """Return a token's claims without checking its signature. Raises BadRequest."""
    return _parse(token)[1]


def verify(
    token: str, keys: Iterable[VerifyingKey], algorithms: Container[str] = ALGORITHMS
) -> dict[str, Any]:
    """Return the claims if one of the keys has signed them. Raises BadRequest otherwise.

    The caller checks times and audiences.
    """
    header, claims = _parse(token)
    key_id = header.get("kid")
    algorithm = header.get("alg", "")
    for key in keys:
        if key_id and key.key_id and key_id != key.key_id:
            continue
        # Check `suited` first: `alg` may be a list, and looking it up in a set raises TypeError.
        if algorithm not in suited(key.key) or algorithm not in algorithms:
            continue
        try:
            _JWS.decode(token, _to_pyjwk(key.key, algorithm), [algorithm])
        except PyJWTError:
            continue
        return claims
    raise BadRequest("the token's signature is not of a known key")


def _parse(token: str) -> tuple[dict[str, Any], dict[str, Any]]:
    if len(token) > MAX_TOKEN_CHARS or not _COMPACT.fullmatch(token):
        raise BadRequest("not a JSON web token")
    try:
        parts = _JWS.decode_complete(token, options={"verify_signature": False})
        header, claims = parts["header"], orjson.loads(parts["payload"])
    except (PyJWTError, ValueError, RecursionError) as error:
        raise BadRequest("not a JSON web token") from error
    if not isinstance(claims, dict) or "crit" in header:
        raise BadRequest("not a JSON web token")
    return header, claims


def to_jwk(key: VerifyingKey) -> dict[str, str]:
    """Return a public key as an entry of a JWKS."""
    jwk = _JWS.get_algorithm_by_name(key.algorithm).to_jwk(key.key, as_dict=True)
    jwk.pop("key_ops", None)  # RFC 7517 advises against it next to `use`.
    return {"use": "sig", "kid": key.key_id, "alg": key.algorithm, **jwk}


def from_jwk(jwk: Mapping[str, Any]) -> VerifyingKey | None:
    """Parse a JSON Web Key.

    Returns None for an unsupported key type, and raises BadRequest for a malformed key.
    """
    if jwk.get("kty") != "RSA" and (jwk.get("kty") != "EC" or jwk.get("crv") not in _JWK_CURVES):
        return None
    public = {name: jwk[name] for name in ("kty", "n", "e", "crv", "x", "y") if name in jwk}
    try:
        return VerifyingKey(str(jwk.get("kid", "")), cast(PublicKey, PyJWK(public).key))
    except (PyJWTError, ValueError, TypeError) as error:
        raise BadRequest(f"failed to read a key of the JWKS: {error}") from error
