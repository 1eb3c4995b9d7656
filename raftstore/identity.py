"""The IDs of stores and members, and the check of which certificates may connect to a member.

As in etcd, IDs are hashes. A store's ID is derived from its founding members and a token, and a
founding member's ID from its address and that token. The ID of a member that is added later is
derived from its addresses, the store's ID and a random number chosen by the client.

With TLS, a peer's certificate must contain one of the member's organizations. The cluster's CA also
signs the certificates of kubelets and users, so its signature alone must not give access to the
store.
"""

from __future__ import annotations

import asyncio
import hashlib
import pathlib
from collections.abc import Iterable, Iterator, Mapping, Sequence

from cryptography import x509
from cryptography.x509.oid import NameOID

Organizations = frozenset[str]


def format_id(number: int) -> str:
    """Format an ID for configurations and logs, as 16 hexadecimal digits."""
    return f"{number:016x}"


def founder_id(peer_addresses: Sequence[str], token: str) -> int:
    return _hash(*sorted(peer_addresses), token)


def cluster_id(founders: Iterable[int]) -> int:
    return _hash(*map(format_id, sorted(founders)))


def joiner_id(peer_addresses: Sequence[str], cluster: int, nonce: int) -> int:
    return _hash(*sorted(peer_addresses), format_id(cluster), str(nonce))


def _hash(*parts: str) -> int:
    """Return a non-zero 63-bit hash. Zero is reserved for "no member" in etcd's protocol."""
    digest = hashlib.sha256("\0".join(parts).encode()).digest()
    return int.from_bytes(digest[:8]) >> 1 or 1


def own_organizations(files: Mapping[str, str] | None) -> Organizations:
    """Return the organizations (O) in a member's own certificate, or an empty set without TLS."""
    if not files:
        return frozenset()
    return organizations(pathlib.Path(files["cert"]).read_bytes())


def organizations(pem: bytes) -> Organizations:
    """Return the organizations (O) in a certificate's subject."""
    certificate = x509.load_pem_x509_certificate(pem)
    names = certificate.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)
    return frozenset(str(name.value) for name in names)


def is_allowed(transport: asyncio.BaseTransport, allowed: Organizations) -> bool:
    """Return whether the peer has an allowed organization. An empty set allows every peer."""
    return not allowed or not allowed.isdisjoint(_subject(transport, "organizationName"))


def common_name(transport: asyncio.BaseTransport) -> str | None:
    """Return the first common name (CN) in the peer's certificate.

    Returns "" if the certificate has no CN, and None if the peer has no certificate.
    """
    if not transport.get_extra_info("peercert"):
        return None
    return next(_subject(transport, "commonName"), "")


def _subject(transport: asyncio.BaseTransport, kind: str) -> Iterator[str]:
    certificate = transport.get_extra_info("peercert") or {}
    return (value for part in certificate.get("subject", ()) for key, value in part if key == kind)
