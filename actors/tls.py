"""Builds TLS contexts for mutually authenticated connections and for third-party servers."""

from __future__ import annotations

import contextlib
import os
import ssl
from collections.abc import Mapping

_HOST_CA_FILES = (
    "/etc/ssl/certs/ca-certificates.crt",  # Debian, Ubuntu, Alpine and Arch
    "/etc/pki/tls/certs/ca-bundle.crt",  # RHEL and Amazon Linux
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",  # Fedora
    "/etc/ssl/ca-bundle.pem",  # SUSE
)
_HOST_CA_DIRECTORY = "/etc/ssl/certs"
_DATE_ERRORS = (9, 10)
"""OpenSSL's verification codes for a certificate that is not valid yet, or has expired."""
_READS_AFTER_ALERT = 4


class _AlertingConnection(ssl.SSLObject):
    """Lets a client know that the dates of its certificate were rejected.

    After a failed handshake, asyncio and uvloop drop OpenSSL's alert, and the client sees only a
    reset. They do send pending bytes while a handshake waits for input, so the failure is held back
    for a few reads. The handshake never completes.
    """

    _rejection: ssl.SSLCertVerificationError | None = None
    _reads_left = _READS_AFTER_ALERT

    def do_handshake(self) -> None:
        if self._rejection is None:
            try:
                return super().do_handshake()
            except ssl.SSLCertVerificationError as error:
                if error.verify_code not in _DATE_ERRORS:
                    raise
                self._rejection = error
        if not self._reads_left:
            raise self._rejection
        self._reads_left -= 1
        raise ssl.SSLWantReadError


def server_context(files: Mapping[str, str], *, require_client: bool = True) -> ssl.SSLContext:
    """Return a server context. `files` has the paths of PEM files under `ca`, `cert` and `key`."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    _load(context, files)
    context.verify_mode = ssl.CERT_REQUIRED if require_client else ssl.CERT_OPTIONAL
    context.sslobject_class = _AlertingConnection
    context.num_tickets = 0  # Go and Python clients do not resume sessions by default.
    return context


def client_context(files: Mapping[str, str]) -> ssl.SSLContext:
    """Return a client context. `cert` and `key` are optional."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    _load(context, files)
    return context


def public_context(authorities: str) -> ssl.SSLContext:
    """Return a client context for third-party servers.

    `authorities` holds CA certificates in PEM format, or is "" to use the host's CAs. As in Go, an
    intermediate CA is trusted without its root. Strict X.509 checks are disabled, because they make
    Python 3.13 reject CAs whose extensions are not marked as critical.
    """
    context = ssl.create_default_context(cadata=authorities or None)
    if not authorities:
        _trust_host_cas(context)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


def _trust_host_cas(context: ssl.SSLContext) -> None:
    """Add the distribution's CAs, since a Python from conda looks only in its own prefix.

    As in Go, SSL_CERT_FILE replaces the host's bundle, and SSL_CERT_DIR its directory.
    """
    if not os.environ.get("SSL_CERT_DIR"):
        context.load_verify_locations(capath=_HOST_CA_DIRECTORY)
    bundle = next(filter(os.path.isfile, _HOST_CA_FILES), None)
    if bundle is None or os.environ.get("SSL_CERT_FILE"):
        return
    loaded = ssl.get_default_verify_paths().cafile
    with contextlib.suppress(OSError):  # Python's own CAs still work if the bundle is damaged.
        if not loaded or not os.path.samefile(bundle, loaded):
            context.load_verify_locations(bundle)


def unverified_context() -> ssl.SSLContext:
    """Return a client context that accepts any server certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def _load(context: ssl.SSLContext, files: Mapping[str, str]) -> None:
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.load_verify_locations(files["ca"])
    if files.get("cert"):
        context.load_cert_chain(files["cert"], files["key"])
