"""`raykube certificates`: lists and renews the cluster's certificates.

A renewed certificate keeps its names and user, and is signed by the CA in the cluster directory.
Components whose certificates were renewed restart one at a time. Kubelets rotate their own
certificates; only a node's bootstrap certificates are renewed here.
"""

from __future__ import annotations

import datetime
import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import click
from cryptography import x509
from cryptography.x509.oid import NameOID

from actors.group import KEPT
from cluster.cli.errors import CommandError
from cluster.cli.progress import Progress
from cluster.compose import ClusterSpec
from cluster.lifecycle import rolling_restart
from cluster.lifecycle.directory import clusters, kubeconfig
from cluster.lifecycle.startup import Deadline
from cluster.pki import Authority, KeyPair

ADMIN = "kubeconfig"
WAIT_S = 300.0


def show(name: str) -> None:
    """Print the certificates, ordered by expiry date. Raises CommandError."""
    now = datetime.datetime.now(datetime.UTC)
    for each in sorted(found(clusters.load(name)), key=lambda one: one.ends):
        days = (each.ends - now).days
        click.echo(f"{each.ends:%Y-%m-%d}  {days:>5} days  {each.user:<36} {each.name}")


def renew(name: str, within_days: int, everything: bool, quiet: bool) -> None:
    """Renew the certificates that are due. Raises CommandError."""
    cluster, progress = clusters.load(name), Progress(quiet=quiet)
    limit = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=within_days)
    due = [each for each in found(cluster) if everything or each.ends <= limit]
    if not due:
        progress.say(f"No certificate expires within {within_days} days.")
        return
    authority = authority_of(cluster)
    with progress.step(f"Renewing {len(due)} certificates"):
        for each in due:
            _renew(cluster, authority, each)
    for actor in using(_actors(cluster), due):
        with progress.step(f"Starting {actor} again"):
            rolling_restart.restart(cluster, actor, Deadline(WAIT_S))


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
    ends: datetime.datetime


def found(cluster: ClusterSpec) -> list[Certificate]:
    """Return the certificates that the cluster CA issued, excluding CA certificates."""
    authority = x509.load_pem_x509_certificate(Path(cluster.path("pki", "ca.crt")).read_bytes())
    texts = {p.stem: p.read_bytes() for p in sorted(Path(cluster.path("pki")).glob("*.crt"))}
    listed = [_read(name, pem) for name, pem in texts.items() if _is_issued(pem, authority)]
    admin = kubeconfig.certificate_of(Path(cluster.path("kubeconfig")))
    return [*listed, _read(ADMIN, admin)]


def _is_issued(pem: bytes, authority: x509.Certificate) -> bool:
    found = x509.load_pem_x509_certificate(pem)
    return found.issuer == authority.subject and found.subject != authority.subject


def _read(name: str, pem: bytes) -> Certificate:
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
        cert.not_valid_after_utc,
    )


def authority_of(cluster: ClusterSpec) -> Authority:
    """Load the cluster CA. Raises CommandError if its key is not on this host."""
    try:
        parts = [Path(cluster.path("pki", part)).read_bytes() for part in ("ca.crt", "ca.key")]
    except FileNotFoundError as error:
        hint = "run this on the host of a controller manager"
        raise CommandError(f"the CA key is not on this host: {error.filename}", hint=hint) from None
    return Authority(KeyPair(*parts))


def _renew(cluster: ClusterSpec, authority: Authority, old: Certificate) -> None:
    pair = authority.issue(old.user, old.groups, names=old.names)
    if old.name == ADMIN:
        _renew_admin(cluster, authority, pair)
        return
    for ending, content in ((".key", pair.key), (".crt", pair.certificate)):
        path = cluster.path("pki", old.name + ending)
        # Stops the supervisor from overwriting the file with its old copy.
        Path(path + KEPT).touch()
        descriptor = os.open(f"{path}.new", os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        with os.fdopen(descriptor, "wb") as file:
            file.write(content)
        os.replace(f"{path}.new", path)


def _renew_admin(cluster: ClusterSpec, authority: Authority, pair: KeyPair) -> None:
    """Update the kubeconfig in the cluster directory and the copy that `raykube up` wrote."""
    own = Path(cluster.path("kubeconfig"))
    config = kubeconfig.build(
        cluster.name, kubeconfig.server_of(own), authority.pair.certificate, pair
    )
    kubeconfig.write(own, config)
    noted = Path(cluster.path("kubeconfig-path"))
    if noted.exists() and Path(noted.read_text(encoding="utf-8")).exists():
        kubeconfig.merge(Path(noted.read_text(encoding="utf-8")), config)


def _actors(cluster: ClusterSpec) -> list[str]:
    return Path(cluster.path("actors")).read_text(encoding="utf-8").split("\n")


def using(actors: Sequence[str], due: Sequence[Certificate]) -> list[str]:
    """Return the actors that use these certificates, in the given order.

    The name of a certificate file starts with the name of its actor.
    """
    names = [each.name for each in due]
    return [a for a in actors if any(n == a or n.startswith(f"{a}-") for n in names)]
