"""Reads the certificates in a cluster's directory."""

from __future__ import annotations

import datetime
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.x509.oid import NameOID

from actors import state_files
from cluster.compose import ClusterSpec
from cluster.lifecycle.directory import kubeconfig
from cluster.lifecycle.errors import LifecycleError

ADMIN = "kubeconfig"


@dataclass(frozen=True)
class Certificate:
    """A certificate issued by the cluster CA.

    `name` is the stem of its files in pki/, or `kubeconfig`. `names` are a server's subject
    alternative names.
    """

    name: str
    user: str
    groups: tuple[str, ...]
    names: tuple[str, ...]
    begins: datetime.datetime
    ends: datetime.datetime


def issued(cluster: ClusterSpec) -> list[Certificate]:
    """Return the certificates that the cluster CA issued, excluding CA certificates."""
    authority = x509.load_pem_x509_certificate(Path(cluster.path("pki", "ca.crt")).read_bytes())
    texts = {p.stem: p.read_bytes() for p in sorted(Path(cluster.path("pki")).glob("*.crt"))}
    listed = [parse(name, pem) for name, pem in texts.items() if _is_issued(pem, authority)]
    admin = kubeconfig.certificate_of(Path(cluster.path("kubeconfig")))
    return [*listed, parse(ADMIN, admin)]


def _is_issued(pem: bytes, authority: x509.Certificate) -> bool:
    found = x509.load_pem_x509_certificate(pem)
    return found.issuer == authority.subject and found.subject != authority.subject


def parse(name: str, pem: bytes) -> Certificate:
    cert = x509.load_pem_x509_certificate(pem)
    users = cert.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    groups = cert.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)
    try:
        extension = cert.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        names = tuple(str(each.value) for each in extension.value)
    except x509.ExtensionNotFound:
        names = ()
    return Certificate(
        name,
        str(users[0].value),
        tuple(str(group.value) for group in groups),
        names,
        cert.not_valid_before_utc,
        cert.not_valid_after_utc,
    )


def store_has_expired(cluster: ClusterSpec) -> bool:
    """Return whether a certificate for the store on this host is outside its validity."""
    now = datetime.datetime.now(datetime.UTC)
    return any(
        not each.begins <= now < each.ends
        for each in issued(cluster)
        if each.name.startswith("store-")
    )


def check_clock(cluster: ClusterSpec) -> None:
    """Raise LifecycleError if the CA is not valid now, because no new certificate would work."""
    ca = state_files.read_disposable(cluster.path("pki", "ca.crt"), x509.load_pem_x509_certificate)
    if ca is None:  # `key_files.read` looks for a copy, or reports the loss.
        return
    begins, ends = ca.not_valid_before_utc, ca.not_valid_after_utc
    now = datetime.datetime.now(datetime.UTC)
    if begins <= now <= ends:
        return
    remedy = (
        "restore a backup with `raykube up --name OTHER --restore FILE`, which creates a new CA"
    )
    if now < begins:
        remedy = f"wait until the CA is valid, or {remedy}"
    raise LifecycleError(
        f"this host's clock shows {now:%F %R} UTC, but the cluster's CA is valid only "
        f"from {begins:%F %R} to {ends:%F %R}",
        hint=f"correct the clock. If it is right, {remedy}",
    )
