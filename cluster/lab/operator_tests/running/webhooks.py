"""Prepares the webhooks in a test's manifests for an operator that is a local program."""

from __future__ import annotations

import base64
import socket
from collections.abc import Iterator, Sequence
from pathlib import Path

from cluster.lab.harness.dev_server import HOST
from cluster.machinery.meta import Object
from cluster.pki import Authority

CONFIGURATIONS = ("MutatingWebhookConfiguration", "ValidatingWebhookConfiguration")
CERTIFICATES = "k8s-webhook-server/serving-certs"
"""Where controller-runtime looks for its certificate, below the temporary directory."""


def client_configs(manifests: Sequence[Object]) -> Iterator[Object]:
    """Yield the client configs of the admission and conversion webhooks that name a Service."""
    for obj in manifests:
        hooks = obj.get("webhooks") or [] if obj["kind"] in CONFIGURATIONS else []
        match obj:
            case {"kind": "CustomResourceDefinition", "spec": {"conversion": {"webhook": hook}}}:
                hooks = [hook]
        for hook in hooks:
            match hook:
                case {"clientConfig": {"service": {"name": str(), "namespace": str()}}}:
                    yield hook["clientConfig"]


def services(manifests: Sequence[Object]) -> set[tuple[str, str]]:
    """Return the namespace and name of each webhook's Service."""
    references = (config["service"] for config in client_configs(manifests))
    return {(each["namespace"], each["name"]) for each in references}


def issue_certificate(manifests: Sequence[Object], directory: Path) -> None:
    """Write a serving certificate, and put its CA into the manifests, as cert-manager would."""
    ca = Authority.create("raykube-webhook-ca")
    names = [f"{name}.{namespace}.svc" for namespace, name in services(manifests)]
    pair = ca.issue("webhook", names=[HOST, "localhost", *names])
    directory.mkdir(parents=True)
    (directory / "tls.crt").write_bytes(pair.certificate)
    (directory / "tls.key").write_bytes(pair.key)
    (directory / "ca.crt").write_bytes(ca.pair.certificate)
    for config in client_configs(manifests):
        config["caBundle"] = base64.b64encode(ca.pair.certificate).decode()


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0
