"""The server's TLS context, which is rebuilt when its certificates or client CAs change."""

from __future__ import annotations

import contextlib
import ssl
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from actors import syscalls
from actors.tls import server_context
from cluster.apiserver.settings import ApiServerSettings

RELOAD_S = 2.0


class _Delegate(ssl.SSLContext):
    """Passes new connections to `current`, because a CA cannot be removed from a context."""

    current: ssl.SSLContext

    def wrap_bio(self, *args: Any, **kwargs: Any) -> ssl.SSLObject:
        return self.current.wrap_bio(*args, **kwargs)


class ServingTls:
    """Listen with `context`, and call `reload` when one of the `paths` has changed."""

    def __init__(self, settings: ApiServerSettings, disconnect: Callable[[], None]) -> None:
        """`disconnect` closes all connections, because only a handshake checks a client's CA."""
        self._default, self._named = settings.tls, settings.tls_sni
        self._ca_files = [each["ca"] for each in (settings.tls, settings.request_header) if each]
        self._disconnect = disconnect
        self._trusted: set[tuple[str, bytes]] = set()
        pairs = (self._default, *self._named)
        self.paths = [*self._ca_files, *(pair[part] for pair in pairs for part in ("cert", "key"))]
        self.context = _Delegate(ssl.PROTOCOL_TLS_SERVER)
        self.reload()

    def reload(self) -> None:
        """Use the files for new connections. Raises OSError or ValueError, and changes nothing."""
        context = self._context(self._default)
        by_name = {
            name.lower(): self._context(pair)
            for pair in sorted(reversed(self._named), key=lambda pair: bool(pair.get("names")))
            for name in pair.get("names") or _host_names(pair["cert"])
        }

        def select(connection: Any, name: str | None, _: object) -> None:
            name = (name or "").lower()
            if chosen := by_name.get(name) or by_name.get(f"*.{name.partition('.')[2]}"):
                connection.context = chosen

        if by_name:
            context.sni_callback = select
        trusted = {(path, key) for path in self._ca_files for key in _public_keys(path)}
        self.context.current = context
        if self._trusted - trusted:
            self._disconnect()
        self._trusted = trusted

    def _context(self, pair: Mapping[str, Any]) -> ssl.SSLContext:
        with open(syscalls.memfd_create("chain"), "wb", buffering=0) as chain:
            chain.write(_with_root(pair["cert"], self._ca_files[0]))
            files = {**pair, "cert": f"/proc/self/fd/{chain.fileno()}", "ca": self._ca_files[0]}
            context = server_context(files, require_client=False)
        for path in self._ca_files[1:]:
            context.load_verify_locations(path)
        return context


def _with_root(path: str, ca_path: str) -> bytes:
    """Return a certificate file, followed by the root CA if that has issued its only certificate.

    Without a chain, OpenSSL builds and verifies the same chain again in every handshake.
    """
    pem = Path(path).read_bytes()
    leaf, *chain = x509.load_pem_x509_certificates(pem)
    roots = x509.load_pem_x509_certificates(Path(ca_path).read_bytes())
    if not chain and leaf not in roots:
        for root in (each for each in roots if each.subject == each.issuer):
            with contextlib.suppress(ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
                leaf.verify_directly_issued_by(root)
                return pem + b"\n" + root.public_bytes(Encoding.PEM)
    return pem


def _public_keys(path: str) -> Iterable[bytes]:
    for certificate in x509.load_pem_x509_certificates(Path(path).read_bytes()):
        yield certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)


def _host_names(path: str) -> list[str]:
    extensions = x509.load_pem_x509_certificate(Path(path).read_bytes()).extensions
    for extension in extensions:
        if isinstance(extension.value, x509.SubjectAlternativeName):
            return extension.value.get_values_for_type(x509.DNSName)
    raise ValueError(f"tls_sni: {path} has no host names; list them in `names`")
