"""Parses the settings that define how a node reaches image registries.

    registries:
      docker.io: {mirrors: ["http://10.0.0.5:5000"]}     tried in order, before the registry
      ghcr.io: {mirrors: ["https://USER:PASSWORD@cache.example.com"]}
      quay.io: {server: "https://quay.example.com"}      the registry's actual address
      10.0.0.5:5000: {plain_http: true}
      registry.example.com: {ca: /etc/ca.pem}     or {insecure: true} to skip verification
      "*": {}                                     every other registry

All settings are optional. Only `check_file` performs I/O.
"""

from __future__ import annotations

import ipaddress
import logging
import os
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any
from urllib.parse import unquote, urlsplit

from cluster.engine.interface.images import Credentials
from cluster.machinery import config_files
from cluster.machinery.config_files import FieldError
from cluster.machinery.image_names import DEFAULT_REGISTRY

log = logging.getLogger(__name__)

_HOSTS = {DEFAULT_REGISTRY: "registry-1.docker.io"}
_FIELDS = {"mirrors": [str], "server": str, "plain_http": bool, "insecure": bool, "ca": str}


@dataclass(frozen=True)
class Endpoint:
    """The address of a registry or one of its mirrors."""

    host: str
    port: int
    tls: bool = True
    insecure: bool = False
    ca: str = ""
    path: str = ""
    proxies: Mapping[str, str] = field(default_factory=dict)
    """The proxy settings. See `proxies`."""
    is_tls_optional: bool = False
    """Whether to fall back to plain HTTP if the server does not use TLS."""
    credentials: Credentials | None = None
    """The user and password from the endpoint's URL."""
    identity: Mapping[str, str] | None = None
    """For another node: the files `ca`, `cert` and `key`."""
    upstream: str = ""
    """The registry that this server replaces. A mirror of several registries needs the name."""
    connect_timeout_s: float = 10.0
    """The limit for opening a connection, including the TLS handshake."""

    @property
    def origin(self) -> str:
        return f"{'https' if self.tls else 'http'}://{self.authority}"

    @property
    def api_path(self) -> str:
        """The path above the repositories. Harbor's and ECR's caches use /v2/PROJECT."""
        is_complete = self.path.startswith("/v2/") or self.path.endswith("/v2")
        return self.path if is_complete else f"{self.path}/v2"

    @property
    def authority(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return host if self.port == (443 if self.tls else 80) else f"{host}:{self.port}"


@dataclass(frozen=True)
class Registry:
    mirrors: tuple[str, ...] = ()
    server: str = ""
    plain_http: bool = False
    insecure: bool = False
    ca: str = ""


class Registries:
    def __init__(
        self, known: Mapping[str, Registry], proxies: Mapping[str, str] | None = None
    ) -> None:
        self._known, self._proxies = known, proxies or {}

    def knows(self, registry: str) -> bool:
        return registry in self._known or "*" in self._known

    def endpoints(self, registry: str) -> list[Endpoint]:
        """Return a registry's endpoints in the order to try, mirrors first."""
        found = self._known.get(registry) or self._known.get("*") or Registry()
        scheme = "http" if found.plain_http else "https"
        server = found.server or f"{scheme}://{_HOSTS.get(registry, registry)}"
        *mirrors, own = (self._endpoint(url, registry, found) for url in (*found.mirrors, server))
        is_tls_optional = _is_loopback(own.host) and not (found.server or found.ca)
        return [*mirrors, replace(own, is_tls_optional=is_tls_optional)]

    def _endpoint(self, url: str, registry: str, like: Registry) -> Endpoint:
        found = urlsplit(url)
        tls = found.scheme == "https"
        port = found.port or (443 if tls else 80)
        rest = (like.insecure, like.ca, found.path.rstrip("/"), self._proxies)
        credentials = None
        if found.username or found.password:
            credentials = Credentials(unquote(found.username or ""), unquote(found.password or ""))
        endpoint = Endpoint(found.hostname or "", port, tls, *rest, credentials=credentials)
        is_own = found.netloc.rpartition("@")[2] == _HOSTS.get(registry, registry)
        return endpoint if is_own else replace(endpoint, upstream=registry)


def parse(value: Any, proxies: Mapping[str, str] | None = None) -> Registries:
    """Parse registry settings. Raises ValueError."""
    if not isinstance(value, Mapping):
        raise ValueError("registries: expected a mapping from registries to their settings")
    known = {str(name): _registry(str(name), each) for name, each in value.items()}
    return Registries(known, proxies)


def check_file(value: Mapping[str, Any]) -> None:
    """Validate a newly supplied --registries file. Raises ValueError.

    `parse` omits these checks, so that a cluster whose saved settings would fail them can still
    start.
    """
    config_files.check(value, {"*": _FIELDS}, closed=True)
    for name, given in value.items():
        if "://" in name:
            hint = "use the bare host name, and `plain_http: true` for HTTP"
            raise FieldError(name, f"registries: {name}: a key must not have a scheme; {hint}")
        registry = _registry(name, given)
        if any(
            "@" in url and "@" not in urlsplit(url).netloc
            for url in (*registry.mirrors, registry.server)
        ):
            hint = "write /, ? and # in a password as %2F, %3F and %23"
            raise FieldError(name, f"registries: {name}: invalid URL; {hint}")
        # Nodes read the file, and they may run on other hosts.
        if (ca := registry.ca) and not os.path.isfile(ca):
            text = "registries: %s: ca file %s is not on this host; it must exist on every node"
            log.warning(text, name, ca)


def _registry(name: str, value: Any) -> Registry:
    if not isinstance(value or {}, Mapping):
        raise ValueError(f"registries: {name}: expected a mapping of settings")
    value = dict(value or {})
    if unknown := set(value) - set(_FIELDS):
        raise ValueError(f"registries: {name}: unknown setting {sorted(unknown)[0]!r}")
    mirrors = value.get("mirrors") or []
    if not isinstance(mirrors, list) or not all(_is_url(each) for each in mirrors):
        text = f"registries: {name}: mirrors must be a list of http or https URLs"
        raise FieldError(f"{name}.mirrors", text)
    server = value.get("server") or ""
    if server and not _is_url(server):
        text = f"registries: {name}: server must be an http or https URL"
        raise FieldError(f"{name}.server", text)
    plain, insecure = bool(value.get("plain_http")), bool(value.get("insecure"))
    return Registry(tuple(mirrors), server, plain, insecure, str(value.get("ca") or ""))


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _is_url(text: Any) -> bool:
    found = urlsplit(text) if isinstance(text, str) else None
    return found is not None and found.scheme in ("http", "https") and bool(found.hostname)
