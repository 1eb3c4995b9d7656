"""Webhook certificates that have the same name as their CA, as some libraries issue them."""

from __future__ import annotations

import asyncio
import datetime
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID
from webhook_fixture import WebhookServer

from actors.seams import system_seams
from cluster.apiserver.webhook_identities import WebhookIdentities
from cluster.apiserver.webhooks import WebhookClient, WebhookError

SERVED = "hook.default.svc"
NAME = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, SERVED)])


class Namesake:
    """A CA whose certificates have its own name and no authority key identifier."""

    def __init__(self, folder: Path, days: int = 1) -> None:
        self._folder, self._days = folder, days
        folder.mkdir()
        self._key = ec.generate_private_key(ec.SECP256R1())
        self.ca = self._write("ca.crt", self._signed(self._key, ca=True))

    def issue(self, name: str, server: bool) -> dict[str, str]:
        key = ec.generate_private_key(ec.SECP256R1())
        secret = key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
        certificate = self._write(f"{name}.crt", self._signed(key, ca=False))
        return {"cert": certificate, "key": self._write(f"{name}.key", secret)}

    def _write(self, name: str, content: bytes) -> str:
        (self._folder / name).write_bytes(content)
        return str(self._folder / name)

    def _signed(self, key: ec.EllipticCurvePrivateKey, *, ca: bool) -> bytes:
        now = datetime.datetime.now(datetime.UTC)
        builder = (
            x509.CertificateBuilder()
            .subject_name(NAME)
            .issuer_name(NAME)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - datetime.timedelta(days=2))
            .not_valid_after(now + datetime.timedelta(days=self._days if ca else 1))
            .add_extension(x509.BasicConstraints(ca=ca, path_length=None), critical=True)
            .add_extension(x509.SubjectAlternativeName([x509.DNSName(SERVED)]), critical=False)
        )
        return builder.sign(self._key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def called(hooks: WebhookServer, times: int = 1, name: str = "hook", ca: str = "") -> Any:
    """Call the webhook `times` times on new connections, and return the last response."""
    port = int(hooks.url.rpartition(":")[2])
    service = {"namespace": "default", "name": name, "port": port, "path": "/yes"}
    hooks.answers["yes"] = lambda request: {"allowed": True}

    async def resolve(namespace: str, name: str) -> str:
        return "127.0.0.1"

    async def call() -> Any:
        client = WebhookClient(system_seams(), resolve, WebhookIdentities({}))
        body = {"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview"}
        config = {"service": service, "caBundle": ca or hooks.ca}
        for _ in range(times):
            answer = await client.call(config, {**body, "request": {"uid": "1"}}, 10)
            client.close()
        return answer["response"]

    return asyncio.run(call())


def test_a_certificate_with_the_same_name_as_its_ca_is_trusted(tmp_path: Path) -> None:
    hooks = WebhookServer(Namesake(tmp_path / "ca"))
    try:
        assert called(hooks, times=3) == {"uid": "1", "allowed": True}
        with pytest.raises(WebhookError, match="Hostname mismatch"):
            called(hooks, name="other")
    finally:
        hooks.close()


def test_a_same_named_certificate_from_another_ca_is_not_trusted(tmp_path: Path) -> None:
    hooks = WebhookServer(Namesake(tmp_path / "ca"))
    other = WebhookServer(Namesake(tmp_path / "other"))
    expired = WebhookServer(Namesake(tmp_path / "expired", days=-1))
    try:
        for server, ca in ((hooks, other.ca), (expired, expired.ca)):
            with pytest.raises(WebhookError, match="self-signed certificate"):
                called(server, ca=ca)
        assert hooks.calls == expired.calls == []
    finally:
        for server in (hooks, other, expired):
            server.close()
