"""Resolves the Service ports and certificates that Ingresses and HTTPRoutes refer to.

This module performs no I/O.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache
from typing import Protocol

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
)

from cluster.ingress.routes import ServicePort
from cluster.machinery import endpoints
from cluster.machinery.endpoints import Backend as Endpoint
from cluster.machinery.ip_families import IPV4
from cluster.machinery.meta import Object

_KEY_BITS_MAX = 8192
"""Handshakes with larger keys would delay the requests of other tenants."""
TLS_TYPE = "kubernetes.io/tls"
"""The type of the Secrets that hold certificates."""


class Objects(Protocol):
    """A lookup of objects by NAMESPACE/NAME, such as an informer or a dict."""

    def get(self, key: str, /) -> Object | None: ...


@dataclass(frozen=True)
class ReferenceTargets:
    """The objects that references can resolve to."""

    services: Objects
    secrets: Objects
    passwords: Objects | None = None
    """The Secrets for basic authentication, if `secrets` has only certificates."""
    sees_clients: bool = True
    """Whether connections reach HAProxy from the client's own address."""


class Missing(LookupError):
    """A referenced object is missing or unusable. The message gives the reason."""


def service_port(services: Objects, namespace: str, name: str, port: int | str) -> ServicePort:
    """Resolve a Service port by number or name. Raises Missing."""
    service = services.get(f"{namespace}/{name}")
    if service is None:
        raise Missing(f"there is no Service {namespace}/{name}")
    if service["spec"].get("type") == "ExternalName":
        raise Missing(f"Service {namespace}/{name} has no endpoints: its type is ExternalName")
    for each in service["spec"].get("ports") or ():
        if port in (each["port"], each.get("name")) and each.get("protocol", "TCP") == "TCP":
            return ServicePort(namespace, name, each["port"])
    raise Missing(f"Service {namespace}/{name} has no port {port}")


def endpoints_of(service: Object | None, port: int, slices: Iterable[Object]) -> list[Endpoint]:
    """Return the endpoints that receive requests, in the Service's primary IP family only."""
    spec = (service or {}).get("spec", {})
    tcp = (each for each in spec.get("ports") or () if each.get("protocol", "TCP") == "TCP")
    wanted = next((each for each in tcp if each["port"] == port), None)
    by_family: dict[str, list[Object]] = {family: [] for family in spec.get("ipFamilies") or ()}
    for each in slices if wanted else ():
        if each.get("addressType") != "FQDN":
            by_family.setdefault(each.get("addressType", IPV4), []).append(each)
    found = (endpoints.choose(endpoints.of_port(wanted or {}, s)) for s in by_family.values())
    return list(next(filter(None, found), ()))


def key_pair(secrets: Objects, key: str) -> tuple[bytes, tuple[str, ...]]:
    """Return a Secret's certificate with its key, and the certificate's names. Raises Missing."""
    secret = secrets.get(key)
    if secret is None or secret.get("type") != TLS_TYPE:
        raise Missing(f"there is no Secret {key} of type {TLS_TYPE}")
    data = secret.get("data") or {}
    try:
        certificate, private = (_decoded(data, name) for name in ("tls.crt", "tls.key"))
        return _parsed(certificate, private)
    except Exception as error:  # The library has several unrelated types for malformed input.
        raise Missing(f"Secret {key} cannot be used: {error}") from None


def _decoded(data: Object, name: str) -> bytes:
    try:
        return base64.b64decode(data.get(name) or "", validate=True)
    except binascii.Error:
        raise ValueError(f"{name} is not base64") from None


@lru_cache(maxsize=1024)
def _parsed(certificate: bytes, private: bytes) -> tuple[bytes, tuple[str, ...]]:
    """Parse a certificate chain and key, and return a combined PEM file and the host names.

    The PEM data is re-encoded, which drops any other blocks.
    """
    try:
        chain = x509.load_pem_x509_certificates(certificate)
    except ValueError:
        raise ValueError("tls.crt is not a PEM certificate") from None
    try:
        # Validating a huge RSA key would block the event loop for minutes.
        key = load_pem_private_key(private, None, unsafe_skip_rsa_key_validation=True)
    except (ValueError, TypeError, UnsupportedAlgorithm):
        raise ValueError("tls.key is not an unencrypted PEM private key") from None
    form = Encoding.DER, PublicFormat.SubjectPublicKeyInfo
    if key.public_key().public_bytes(*form) != chain[0].public_key().public_bytes(*form):
        raise ValueError("tls.key is not the key of tls.crt")
    if getattr(key, "key_size", 0) > _KEY_BITS_MAX:
        raise ValueError(f"tls.key has more than {_KEY_BITS_MAX} bits; use a smaller key")
    blocks = [each.public_bytes(Encoding.PEM) for each in chain]
    blocks.append(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    return b"".join(blocks), _alternative_names(chain[0])


def _alternative_names(certificate: x509.Certificate) -> tuple[str, ...]:
    try:
        found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except x509.ExtensionNotFound:
        return ()
    return tuple(name.lower() for name in found.value.get_values_for_type(x509.DNSName))
