"""Which CAs a connection to a third-party server trusts, and how a server rejects a client."""

from __future__ import annotations

import asyncio
import datetime
import socket
import ssl
from pathlib import Path

import pytest
import uvloop

from actors import tls
from cluster import pki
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


@pytest.mark.parametrize("new_loop", [asyncio.SelectorEventLoop, uvloop.new_event_loop])
def test_a_client_learns_that_its_certificate_has_expired(tmp_path, monkeypatch, new_loop):
    ca = Authority.create("ca")

    def issue(name):
        pair = ca.issue(name, names=["127.0.0.1"])
        contents = {"ca": ca.pair.certificate, "cert": pair.certificate, "key": pair.key}
        for part, pem in contents.items():
            (tmp_path / part).write_bytes(pem)
        return {part: str(tmp_path / part) for part in contents}

    serving = tls.server_context(issue("server"), require_client=False)
    monkeypatch.setattr(pki, "VALID", datetime.timedelta(minutes=-1))
    expired = tls.client_context(issue("client"))
    accepted = []

    def request(address):
        plain = socket.create_connection(address, timeout=60)
        with expired.wrap_socket(plain, server_hostname="127.0.0.1") as connection:
            connection.sendall(b"GET / HTTP/1.1\r\n\r\n")
            connection.recv(1)

    async def play():
        server = await asyncio.start_server(
            lambda *streams: accepted.append(streams), "127.0.0.1", 0, ssl=serving
        )
        async with server:
            with pytest.raises(ssl.SSLError, match="CERTIFICATE_EXPIRED"):
                await asyncio.to_thread(request, server.sockets[0].getsockname())

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(play())
    assert accepted == []
