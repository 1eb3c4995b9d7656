"""Stores a kubelet's rotated certificates in files that are replaced atomically.

The node's initial certificates are separate files, which are rewritten whenever the node is
started. The kubelet uses the initial or the rotated certificate, whichever expires later.
"""

from __future__ import annotations

import datetime
import os
import time
from dataclasses import dataclass

from cryptography import x509

from actors import state_files


@dataclass(frozen=True)
class Pair:
    """The paths of a certificate and its key, and the validity period in Unix time.

    Both paths may name the same file.
    """

    cert: str
    key: str
    begins_s: float
    ends_s: float

    @property
    def is_premature(self) -> bool:
        """Whether the certificate is not valid yet on the host's clock, which OpenSSL uses."""
        return self.begins_s > time.time()


def read(cert: str, key: str) -> Pair:
    """Read a certificate. Raises OSError, or ValueError if it is invalid."""
    with open(cert, "rb") as file:
        found = x509.load_pem_x509_certificate(file.read())
    begins, ends = found.not_valid_before_utc, found.not_valid_after_utc
    return Pair(cert, key, _seconds(begins), _seconds(ends))


def _seconds(when: datetime.datetime) -> float:
    return when.timestamp()


class CertificateFile:
    """A rotated certificate, stored as FOLDER/NAME.pem in addition to the initial files."""

    def __init__(self, folder: str, name: str, first_cert: str, first_key: str) -> None:
        self._folder, self._path = folder, os.path.join(folder, f"{name}.pem")
        self._first = (first_cert, first_key)

    def current(self) -> Pair:
        """Return the initial or the rotated certificate, whichever expires later.

        Raises OSError or ValueError if the initial certificate is unreadable.
        """
        first = read(*self._first)
        try:
            own = read(self._path, self._path)
        except (OSError, ValueError):
            return first
        return own if own.ends_s > first.ends_s and not own.is_premature else first

    def save(self, cert: bytes, key: bytes) -> Pair:
        """Store a new certificate and key.

        If the certificate is invalid, raise ValueError and keep the old files.
        """
        x509.load_pem_x509_certificate(cert)
        os.makedirs(self._folder, mode=0o700, exist_ok=True)
        state_files.write_durable(self._path, cert + key)
        return read(self._path, self._path)
