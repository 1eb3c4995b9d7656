"""Verifies webhook certificates that have the same subject as their CA.

Some libraries, such as Knative's, issue such certificates. OpenSSL rejects them as self-signed,
whereas Go checks the signature and accepts them. This module behaves like Go.
"""

from __future__ import annotations

import ssl
from datetime import UTC, datetime
from typing import Protocol

from cryptography import x509
from cryptography.exceptions import InvalidSignature

from actors.seams import Seams
from actors.tls import public_context
from cluster.http.client_connection import Connection

SELF_SIGNED = 18
"""X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT."""


class Endpoint(Protocol):
    """A webhook's address, the name in its certificate, and its CAs."""

    @property
    def host(self) -> str: ...
    @property
    def port(self) -> int: ...
    @property
    def server_name(self) -> str: ...
    @property
    def ca_pem(self) -> str: ...


async def vouched_for(seams: Seams, endpoint: Endpoint, error: ssl.SSLCertVerificationError) -> str:
    """Return the endpoint's certificate in PEM format if one of the endpoint's CAs signed it.

    Otherwise, re-raise the TLS verification `error`.
    """
    if error.verify_code != SELF_SIGNED or not endpoint.ca_pem:
        raise error
    shown = await _shown(seams, endpoint)
    if not signed_by_one_of(shown, endpoint.ca_pem, seams.clock.wall()):
        raise error
    return ssl.DER_cert_to_PEM_cert(shown)


async def _shown(seams: Seams, endpoint: Endpoint) -> bytes:
    """Fetch the server's certificate without verifying it. No request is sent."""
    context = public_context(endpoint.ca_pem)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    transport, _ = await seams.network.connect(
        endpoint.host, endpoint.port, Connection, tls=context, server_name=endpoint.server_name
    )
    try:
        found: bytes = transport.get_extra_info("ssl_object").getpeercert(binary_form=True)
        return found
    finally:
        transport.close()


def signed_by_one_of(certificate: bytes, authorities: str, now_s: float) -> bool:
    """Return whether a currently valid CA among `authorities` (PEM) signed the DER certificate."""
    leaf = x509.load_der_x509_certificate(certificate)
    now = datetime.fromtimestamp(now_s, UTC)
    return any(
        _is_authority(each, now) and _signed(leaf, each)
        for each in x509.load_pem_x509_certificates(authorities.encode())
    )


def _is_authority(certificate: x509.Certificate, now: datetime) -> bool:
    if not certificate.not_valid_before_utc <= now <= certificate.not_valid_after_utc:
        return False
    try:
        found = certificate.extensions.get_extension_for_class(x509.BasicConstraints)
    except x509.ExtensionNotFound:
        return False
    return found.value.ca


def _signed(leaf: x509.Certificate, authority: x509.Certificate) -> bool:
    try:
        leaf.verify_directly_issued_by(authority)
    except (InvalidSignature, ValueError, TypeError):
        return False
    return True
