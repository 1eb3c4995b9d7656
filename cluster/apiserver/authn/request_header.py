"""Authenticates users through a front proxy's headers (upstream's --requestheader-* flags)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import unquote

from cluster.apiserver.authn.user import Extra, User
from cluster.apiserver.authn.x509 import common_name, subjects_of
from cluster.http.messages import Request


class FrontProxyAuthenticator:
    """Trusts the identity headers of clients that have a certificate from the front proxy CA.

    The headers are removed from every request, so that forged headers never reach a backend. The
    config keys are `ca` (a path), `allowed_names` (empty allows all), `username_headers`,
    `uid_headers`, `group_headers` and `extra_header_prefixes`.
    """

    def __init__(self, config: Mapping[str, Any]) -> None:
        self.issuers = subjects_of(config["ca"])
        self._allowed = frozenset(config.get("allowed_names") or ())
        self._names = _lower(config.get("username_headers") or ["X-Remote-User"])
        self._uids = _lower(config.get("uid_headers", ["X-Remote-Uid"]) or ())
        self._groups = _lower(config.get("group_headers") or ["X-Remote-Group"])
        self._extra = _lower(config.get("extra_header_prefixes") or ["X-Remote-Extra-"])
        self._plain = {*self._names, *self._uids, *self._groups}

    async def identify(self, request: Request) -> User | None:
        headers = self._taken(request)
        certificate = request.peer_certificate
        if not certificate or certificate.get("issuer") not in self.issuers:
            return None
        if self._allowed and common_name(certificate) not in self._allowed:
            return None
        name = _first(headers, self._names)
        if not name:
            return None
        groups = [group for key in self._groups for group in headers.get(key, ()) if group]
        return User(name, tuple(groups), _first(headers, self._uids), self._extras(headers))

    def _taken(self, request: Request) -> dict[str, list[str]]:
        plain = self._plain
        mine = [key for key in request.headers if key in plain or key.startswith(self._extra)]
        if not mine:
            return {}
        taken = {key: request.values(key) for key in mine}
        for key in mine:
            del request.headers[key]
        return taken

    def _extras(self, headers: Mapping[str, Sequence[str]]) -> Extra:
        found: dict[str, tuple[str, ...]] = {}
        for header, values in sorted(headers.items()):
            for prefix in self._extra:
                if header.startswith(prefix):
                    key = unquote(header[len(prefix) :])
                    found[key] = (*found.get(key, ()), *values)
        return tuple(found.items())


def _lower(names: Sequence[str]) -> tuple[str, ...]:
    return tuple(name.lower() for name in names)


def _first(headers: Mapping[str, Sequence[str]], names: Sequence[str]) -> str:
    """Return the first non-empty value among the named headers, or ""."""
    return next((headers[name][0] for name in names if name in headers and headers[name][0]), "")
