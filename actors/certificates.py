"""Finds the certificates among an actor's files, and reads their validity periods."""

from __future__ import annotations

from collections.abc import Iterable

from actors.component import ActorSpec

EXPIRING = "CertificateExpiring"
RENEWAL_S = 60 * 86400.0
"""The supervisor reports EXPIRING this long before a certificate of an actor expires, and while
a certificate is not valid yet."""


def of_actor(spec: ActorSpec) -> dict[str, bytes]:
    """Return the PEM certificates whose keys the actor has, by their path without the suffix."""
    contents = dict(spec.files)
    stems = [path.removesuffix(".key") for path in contents if path.endswith(".key")]
    return {stem: contents[f"{stem}.crt"] for stem in stems if f"{stem}.crt" in contents}


def first_expiry_s(certificates: Iterable[bytes]) -> float | None:
    """Return the Unix time at which the first certificate expires. CAs are ignored."""
    from cryptography import x509  # Most actors never need this import.

    parsed = map(x509.load_pem_x509_certificate, certificates)
    times = [each.not_valid_after_utc.timestamp() for each in parsed if each.issuer != each.subject]
    return min(times, default=None)


def valid_from_s(certificates: Iterable[bytes]) -> float:
    """Return the Unix time from which all of the certificates are valid."""
    from cryptography import x509

    parsed = map(x509.load_pem_x509_certificate, certificates)
    return max((each.not_valid_before_utc.timestamp() for each in parsed), default=0.0)
