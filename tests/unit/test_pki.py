"""The cluster's certificate authority."""

from __future__ import annotations

import datetime

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from cluster.pki import Authority, KeyPair


def _authority_as_kubeadm_makes_it() -> KeyPair:
    key = rsa.generate_private_key(65537, 2048)
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "kubernetes")])
    now = datetime.datetime.now(datetime.UTC)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(now)
        .not_valid_after(now + datetime.timedelta(days=1))
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    pem = serialization.Encoding.PEM
    form = serialization.PrivateFormat.TraditionalOpenSSL
    secret = key.private_bytes(pem, form, serialization.NoEncryption())
    return KeyPair(certificate.public_bytes(pem), secret)


def test_a_ca_with_an_rsa_key_issues_verifiable_certificates() -> None:
    pair = _authority_as_kubeadm_makes_it()
    issued = Authority(pair).issue("jane", ["dev"])
    authority = x509.load_pem_x509_certificate(pair.certificate)
    x509.load_pem_x509_certificate(issued.certificate).verify_directly_issued_by(authority)


def test_a_client_key_names_its_algorithm_for_java_clients() -> None:
    issued = Authority(_authority_as_kubeadm_makes_it()).issue("jane", ["dev"])
    assert issued.key.startswith(b"-----BEGIN EC PRIVATE KEY-----")
