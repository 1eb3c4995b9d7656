from __future__ import annotations

import base64
import hashlib
import hmac
import json

import pytest
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from hypothesis import given
from hypothesis import strategies as st

from cluster.machinery import jwt
from cluster.machinery.errors import BadRequest


def pem_of(key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )


EC = jwt.SigningKey(jwt.new_signing_key())
RSA = jwt.SigningKey(pem_of(rsa.generate_private_key(65537, 2048)))
CLAIMS = {"iss": "me", "sub": "you", "aud": ["a"], "nested": {"x": [1, None, True]}}


def encoded(value: object) -> str:
    return base64.urlsafe_b64encode(json.dumps(value).encode()).rstrip(b"=").decode()


@pytest.mark.parametrize("key", [EC, RSA])
def test_a_signed_token_verifies_with_the_published_key(key: jwt.SigningKey) -> None:
    published = jwt.from_jwk(jwt.to_jwk(key.public))
    assert published is not None
    assert jwt.verify(key.sign(CLAIMS), [EC.public, RSA.public]) == CLAIMS
    assert jwt.verify(key.sign(CLAIMS), [published]) == CLAIMS


@pytest.mark.parametrize("key", [EC, RSA])
@given(data=st.data())
def test_a_modified_token_is_rejected(key: jwt.SigningKey, data: st.DataObject) -> None:
    token = key.sign(CLAIMS)
    at = data.draw(st.integers(0, len(token) - 2))  # the last letter may hold unused bits
    letter = data.draw(st.sampled_from("AZaz09-_."))
    changed = token[:at] + letter + token[at + 1 :]
    if changed == token:
        return
    with pytest.raises(BadRequest):
        jwt.verify(changed, [EC.public, RSA.public])


def test_the_token_does_not_choose_the_algorithm() -> None:
    public = RSA.public.key.public_bytes(
        serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    for algorithm in ("none", "HS256", "ES256", "PS256"):
        head = f"{encoded({'alg': algorithm})}.{encoded(CLAIMS)}"
        mac = hmac.new(public, head.encode(), hashlib.sha256).digest()
        for signature in (b"", mac):
            end = base64.urlsafe_b64encode(signature).rstrip(b"=").decode()
            with pytest.raises(BadRequest):
                jwt.verify(f"{head}.{end}", [RSA.public])


@pytest.mark.parametrize("algorithm", [None, 256, ["ES256"], {"ES256": 1}, "es256"])
def test_a_malformed_algorithm_is_rejected(algorithm: object) -> None:
    _, claims, signature = EC.sign(CLAIMS).split(".")
    with pytest.raises(BadRequest):
        jwt.verify(f"{encoded({'alg': algorithm})}.{claims}.{signature}", [EC.public])


# Each key has a leading zero byte: in the secret (1), in x (379) or in y (43).
@pytest.mark.parametrize("secret", [1, 379, 43])
def test_a_key_with_leading_zero_bytes_signs_and_verifies(secret: int) -> None:
    key = jwt.SigningKey(pem_of(ec.derive_private_key(secret, ec.SECP256R1())))
    assert jwt.verify(key.sign(CLAIMS), [key.public]) == CLAIMS


@pytest.mark.parametrize("curve", [ec.SECP384R1(), ec.SECP521R1()])
def test_larger_curves_sign_and_verify(curve: ec.EllipticCurve) -> None:
    key = jwt.SigningKey(pem_of(ec.generate_private_key(curve)))
    published = jwt.from_jwk(jwt.to_jwk(key.public))
    assert published is not None
    assert jwt.verify(key.sign(CLAIMS), [published]) == CLAIMS


@pytest.mark.parametrize("algorithm", ["RS384", "RS512", "PS256", "PS384", "PS512"])
def test_an_issuer_may_sign_with_any_algorithm_that_suits_its_key(algorithm: str) -> None:
    key = rsa.generate_private_key(65537, 2048)
    digest = {"256": hashes.SHA256(), "384": hashes.SHA384(), "512": hashes.SHA512()}[algorithm[2:]]
    pad: padding.AsymmetricPadding = padding.PKCS1v15()
    if algorithm.startswith("PS"):
        pad = padding.PSS(padding.MGF1(digest), digest.digest_size)
    head = f"{encoded({'alg': algorithm})}.{encoded(CLAIMS)}"
    signature = base64.urlsafe_b64encode(key.sign(head.encode(), pad, digest)).rstrip(b"=").decode()
    public = jwt.verifying_key(key.public_key())
    assert jwt.verify(f"{head}.{signature}", [public]) == CLAIMS
    with pytest.raises(BadRequest):
        jwt.verify(f"{head}.{signature}", [public], {"RS256"})


def test_a_key_of_another_id_is_not_tried() -> None:
    other = jwt.VerifyingKey("other", EC.public.key)
    with pytest.raises(BadRequest):
        jwt.verify(EC.sign(CLAIMS), [other])


@pytest.mark.parametrize("text", ["", "a.b", "a.b.c", "....", "e30.e30.", "e30.W10.AA", "x" * 99])
def test_a_malformed_token_is_reported(text: str) -> None:
    with pytest.raises(BadRequest):
        jwt.verify(text, [EC.public])


def test_keys_of_other_kinds() -> None:
    assert jwt.from_jwk({"kty": "oct", "k": "AA"}) is None
    assert jwt.from_jwk({"kty": "EC", "crv": "secp256k1"}) is None
    with pytest.raises(BadRequest):
        jwt.from_jwk({"kty": "RSA", "n": "AQAB"})
    with pytest.raises(ValueError, match="P-256"):
        jwt.SigningKey(pem_of(ec.generate_private_key(ec.SECP256K1())))
