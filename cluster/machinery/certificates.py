"""Checks PKCS#10 certificate requests and PEM bundles by the rules of Go's x509 package."""

from __future__ import annotations

import base64

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa


def is_self_signed(request: x509.CertificateSigningRequest) -> bool:
    """Check a request's signature. SHA-1 is allowed, because it only proves key possession."""
    try:
        key, digest = request.public_key(), request.signature_hash_algorithm
        signed = request.signature, request.tbs_certrequest_bytes
        if isinstance(digest, hashes.SHA1) and isinstance(key, rsa.RSAPublicKey):
            key.verify(*signed, padding.PKCS1v15(), digest)
        elif isinstance(digest, hashes.SHA1) and isinstance(key, ec.EllipticCurvePublicKey):
            key.verify(*signed, ec.ECDSA(digest))
        else:
            return request.is_signature_valid
    except (InvalidSignature, UnsupportedAlgorithm, ValueError):
        return False
    return True


def is_usable_bundle(ca_bundle: str) -> bool:
    """Return whether a base64 `caBundle` has certificates, or is empty for the system's CAs."""
    try:
        return not ca_bundle or bool(x509.load_pem_x509_certificates(base64.b64decode(ca_bundle)))
    except ValueError:
        return False
