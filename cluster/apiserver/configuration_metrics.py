"""Metrics for configuration file reloads and issuer key fetches, under kube-apiserver's names."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator

from actors import prometheus
from actors.followed_file import FollowedFile
from cluster.apiserver.authn.oidc import JwtIssuer

KEYS = "apiserver_authentication_jwt_authenticator_jwks_fetch_last"


def lines(server: str, files: Iterable[FollowedFile], issuers: Iterable[JwtIssuer]) -> list[str]:
    """Return the metrics. The `server` name is hashed, like all potentially private values."""
    return sorted(
        [
            *(line for file in files if file.subject for line in _of_file(server, file)),
            *(line for issuer in issuers for line in _of_issuer(server, issuer)),
        ]
    )


def _of_file(server: str, file: FollowedFile) -> Iterator[str]:
    name = f"apiserver_{file.subject}_config_controller"
    origin = {"apiserver_id_hash": _digest(server)}
    for outcome, reloads in file.reloads.items():
        labels, last = {**origin, "status": outcome}, f"{reloads.last_s:.3f}"
        yield prometheus.sample(f"{name}_automatic_reloads_total", labels, reloads.count)
        yield prometheus.sample(f"{name}_automatic_reload_last_timestamp_seconds", labels, last)
    labels = {**origin, "hash": f"sha256:{file.digest}"}
    yield prometheus.sample(f"{name}_last_config_info", labels, 1)


def _of_issuer(server: str, issuer: JwtIssuer) -> Iterator[str]:
    origin, source = (
        {"apiserver_id_hash": _digest(server)},
        {"jwt_issuer_hash": _digest(issuer.url)},
    )
    for outcome, at_s in issuer.fetches.items():
        labels = {**origin, **source, "result": outcome}
        yield prometheus.sample(f"{KEYS}_timestamp_seconds", labels, f"{at_s:.3f}")
    if issuer.key_set:
        labels = {**origin, "hash": _digest(issuer.key_set), **source}
        yield prometheus.sample(f"{KEYS}_key_set_info", labels, 1)


def _digest(text: str) -> str:
    return f"sha256:{hashlib.sha256(text.encode()).hexdigest()}"
