"""Which CAs a connection to a third-party server trusts."""

from __future__ import annotations

from pathlib import Path

import pytest

from actors import tls
from cluster.pki import Authority


def trusts_corporate_ca(explicit_cas: str = "") -> bool:
    return "corporate-ca" in str(tls.public_context(explicit_cas).get_ca_certs())


def test_the_hosts_cas_are_trusted_even_if_python_has_its_own(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    bundle = tmp_path / "bundle.crt"
    bundle.write_bytes(Authority.create("corporate-ca").pair.certificate)
    other = tmp_path / "other.crt"
    other.write_bytes(Authority.create("other-ca").pair.certificate)
    monkeypatch.setattr(tls, "_HOST_CA_FILES", (str(tmp_path / "missing"), str(bundle)))
    monkeypatch.delenv("SSL_CERT_FILE", raising=False)
    assert trusts_corporate_ca()
    assert not trusts_corporate_ca(other.read_text())
    monkeypatch.setenv("SSL_CERT_FILE", str(other))
    assert not trusts_corporate_ca()
