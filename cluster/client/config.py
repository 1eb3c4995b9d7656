"""Server addresses and client credentials, from a component's config or a kubeconfig file."""

from __future__ import annotations

import base64
import os
import ssl
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from actors import discovery
from actors.tls import client_context, public_context
from cluster.machinery import config_files

_USER = config_files.strings(
    "token", "client-certificate", "client-certificate-data", "client-key", "client-key-data"
)
_CLUSTER = config_files.strings("server", "certificate-authority", "certificate-authority-data")
_FIELDS = {
    "clusters": [{"cluster": _CLUSTER}],
    "users": [{"user": _USER}],
    "contexts": [{"context": {}}],
}


@dataclass(frozen=True)
class ClientConfig:
    """The server addresses and credentials of an API client.

    `ca`, `cert` and `key` are file paths, or PEM text as embedded in kubeconfig files.
    """

    servers: tuple[str, ...]
    ca: str = ""
    cert: str = ""
    key: str = ""
    token: str = ""
    is_insecure: bool = False
    """Whether a kubeconfig without a CA has `insecure-skip-tls-verify: true`."""
    addresses_file: str = ""
    """The file that supersedes `servers` if a server moves: see `actors.discovery`."""

    @classmethod
    def from_dict(cls, config: Mapping[str, Any]) -> ClientConfig:
        """Read the `client` section of a component's config. Raises KeyError if it lacks
        `servers`.
        """
        texts: dict[str, Any] = {
            name: config.get(name) or ""
            for name in ("ca", "cert", "key", "token", "addresses_file")
        }
        return cls(tuple(config["servers"]), **texts)

    @classmethod
    def from_kubeconfig(cls, path: str, context: str = "") -> ClientConfig:
        """Read the named or current context of a kubeconfig. Raises ValueError if it is missing."""
        document = config_files.parse(Path(path).read_bytes(), path, _FIELDS, lenient=True)
        chosen = _named(document, "contexts", context or document.get("current-context", ""))
        cluster = _named(document, "clusters", chosen["context"]["cluster"])["cluster"]
        user = _named(document, "users", chosen["context"]["user"]).get("user") or {}
        folder = Path(path).parent
        authority = _file_or_data(cluster, "certificate-authority", folder)
        is_insecure = cluster.get("insecure-skip-tls-verify") is True
        return replace(
            _user(user, folder), servers=(cluster["server"],), ca=authority, is_insecure=is_insecure
        )

    def current_servers(self) -> tuple[str, ...]:
        return tuple(discovery.addresses(self.addresses_file, "api-server")) or self.servers

    def tls(self) -> ssl.SSLContext | None:
        """Return an SSL context for the servers, or None if all of them use plain HTTP."""
        if not any(url.startswith("https:") for url in self.servers):
            return None
        if not self.ca:
            context = public_context("")
            self.load_certificate(context)
            if self.is_insecure:
                context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            return context
        with tempfile.TemporaryDirectory() as folder:
            files = {name: _as_file(getattr(self, name), name, folder) for name in _FILES}
            context = client_context(files)
        # As in Go, every certificate in `ca` is trusted, even if it is the server's own.
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        return context

    def load_certificate(self, context: ssl.SSLContext) -> None:
        """Load the client certificate into `context`, if one is configured."""
        if self.cert:
            with tempfile.TemporaryDirectory() as folder:
                files = [_as_file(getattr(self, name), name, folder) for name in ("cert", "key")]
                context.load_cert_chain(*files)


def users_of(path: str) -> dict[str, ClientConfig]:
    """Return the credentials of each user in a kubeconfig file. Raises OSError or ValueError."""
    document = config_files.parse(Path(path).read_bytes(), path, _FIELDS, lenient=True)
    folder = Path(path).parent
    users = document.get("users") or ()
    return {each["name"]: _user(each.get("user") or {}, folder) for each in users}


def _user(user: Mapping[str, Any], folder: Path) -> ClientConfig:
    return ClientConfig(
        (),
        cert=_file_or_data(user, "client-certificate", folder),
        key=_file_or_data(user, "client-key", folder),
        token=user.get("token", ""),
    )


_FILES = ("ca", "cert", "key")


def _named(document: Mapping[str, Any], part: str, name: str) -> dict[str, Any]:
    for entry in document.get(part) or ():
        if entry.get("name") == name:
            return dict(entry)
    raise ValueError(f"kubeconfig: no entry named {name!r} in {part}")


def _file_or_data(entry: Mapping[str, Any], name: str, folder: Path) -> str:
    if data := entry.get(f"{name}-data"):
        return base64.b64decode(data).decode()
    path = entry.get(name, "")
    return str(folder / path) if path else ""


def _as_file(value: str, name: str, folder: str) -> str:
    """Return a file path for a credential.

    If `value` is PEM text, it is written to a file first, because OpenSSL only loads files.
    """
    if not value.lstrip().startswith("-----BEGIN"):
        return value
    path = os.path.join(folder, name)
    with open(
        os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w", encoding="utf-8"
    ) as file:
        file.write(value)
    return path
