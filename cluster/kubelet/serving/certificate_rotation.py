"""Renews a kubelet's certificate before it expires, through a CertificateSigningRequest."""

from __future__ import annotations

import base64
import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from actors import prometheus
from actors.backoff import Backoff
from actors.seams import Seams
from actors.seams.clock import sleep_until
from cluster.client import Client, ClientError
from cluster.kubelet.serving.certificate_files import CertificateFile, Pair
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError
from cluster.pki import general_name, key_pem

log = logging.getLogger(__name__)


REQUESTS = "certificatesigningrequests.certificates.k8s.io"
WAIT_S, LOOK_S = 900.0, 1.0
RETRY_S, RETRY_MAX_S = 2.0, 300.0
EARLIEST, SPREAD = 0.7, 0.2
"""As in Kubernetes, a certificate is renewed after 70 to 90 percent of its lifetime."""
METRICS = {
    "client auth": ("kubelet_certificate_manager_client_ttl_seconds",
                    "kubelet_certificate_manager_client_expiration_renew_errors"),
    "server auth": ("kubelet_certificate_manager_server_ttl_seconds",
                    "kubelet_server_expiration_renew_errors"),
}  # fmt: skip
"""By usage: the names of the metrics for remaining validity and for failed renewals."""


@dataclass(frozen=True)
class CertificateRequest:
    """The parameters of a certificate to request.

    `names` lists the DNS names and IP addresses of a serving certificate.
    """

    signer: str
    usage: str
    node: str
    names: tuple[str, ...] = ()


def client(node: str) -> CertificateRequest:
    return CertificateRequest("kubernetes.io/kube-apiserver-client-kubelet", "client auth", node)


def serving(node: str, names: Sequence[str]) -> CertificateRequest:
    return CertificateRequest("kubernetes.io/kubelet-serving", "server auth", node, tuple(names))


class RequestDenied(Exception):
    """The CertificateSigningRequest was denied or has failed."""


class Rotation:
    """Keeps renewing one certificate while `run` is active, and passes each new one to `use`."""

    def __init__(
        self,
        api: Client,
        seams: Seams,
        file: CertificateFile,
        wanted: CertificateRequest,
        use: Callable[[Pair], None],
    ) -> None:
        self._client, self._seams, self._file = api, seams, file
        self._wanted, self._use = wanted, use
        self._failures = 0

    async def run(self) -> None:
        backoff = Backoff(RETRY_S, RETRY_MAX_S)
        while True:
            pair = self._file.current()
            if not await sleep_until(self._seams.clock, self._due_s(pair)):
                # After a step back, only the initial certificate may be valid.
                if (valid := self._file.current()) != pair:
                    self._use(valid)
                continue
            try:
                await self.renew()
                backoff.reset()
            except (ApiError, ClientError, RequestDenied, ValueError, OSError) as error:
                log.warning("failed to renew the %s certificate: %s", self._wanted.usage, error)
                self._failures += 1
                await self._seams.clock.sleep(backoff.next_s())

    def metrics(self) -> list[str]:
        """Return the metrics as lines of Prometheus text."""
        left, errors = METRICS[self._wanted.usage]
        left_s = self._file.current().ends_s - self._seams.clock.wall()
        return [
            *prometheus.family(left, "gauge", [({}, f"{left_s:.0f}")]),
            *prometheus.family(errors, "counter", [({}, self._failures)]),
        ]

    def _due_s(self, pair: Pair) -> float:
        part = EARLIEST + SPREAD * self._seams.randomness.random()
        return pair.begins_s + part * (pair.ends_s - pair.begins_s)

    async def renew(self) -> None:
        """Request, await and use a new certificate. Raises RequestDenied or a client error."""
        key = ec.generate_private_key(ec.SECP256R1())
        made = await self._client.create(REQUESTS, request(self._wanted, key))
        certificate = await self._answer(made["metadata"]["name"])
        pair = self._file.save(certificate, key_pem(key))
        self._use(pair)
        if pair.is_premature:  # Without a back-off, `run` would request the next one at once.
            raise ValueError("the new certificate is not valid yet: correct this host's clock")
        log.info("renewed the %s certificate", self._wanted.usage)

    async def _answer(self, name: str) -> bytes:
        """Poll a CertificateSigningRequest until it is signed.

        Nodes may not watch these objects.
        """
        ends_s = self._seams.clock.now() + WAIT_S
        while self._seams.clock.now() < ends_s:
            found = await self._client.get(REQUESTS, name)
            status = found.get("status") or {}
            if status.get("certificate"):
                return base64.b64decode(status["certificate"])
            for condition in status.get("conditions") or ():
                if condition.get("type") in ("Denied", "Failed"):
                    why = condition.get("message") or condition.get("reason") or ""
                    raise RequestDenied(f"request {name}: {condition['type']}: {why}")
            await self._seams.clock.sleep(LOOK_S)
        raise RequestDenied(f"request {name} was not signed within {WAIT_S:g} s")


def request(wanted: CertificateRequest, key: ec.EllipticCurvePrivateKey) -> Object:
    """Build the CertificateSigningRequest object."""
    subject = x509.Name(
        [
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, "system:nodes"),
            x509.NameAttribute(NameOID.COMMON_NAME, f"system:node:{wanted.node}"),
        ]
    )
    builder = x509.CertificateSigningRequestBuilder().subject_name(subject)
    if wanted.names:
        names = x509.SubjectAlternativeName([general_name(name) for name in wanted.names])
        builder = builder.add_extension(names, critical=False)
    text = builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
    return {
        "apiVersion": "certificates.k8s.io/v1",
        "kind": "CertificateSigningRequest",
        "metadata": {"generateName": "csr-"},
        "spec": {
            "request": base64.b64encode(text).decode(),
            "signerName": wanted.signer,
            "usages": ["digital signature", wanted.usage],
        },
    }
