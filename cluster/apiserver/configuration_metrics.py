"""Metrics for configuration file reloads and issuer key fetches, under kube-apiserver's names."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator

from actors.followed_file import FollowedFile
from cluster.apiserver.authn.oidc import JwtIssuer

KEYS = "apiserver_authentication_jwt_authenticator_jwks_fetch_last"


def lines(server: str, files: Iterable[FollowedFile], issuers: Iterable[JwtIssuer]) -> list[str]:
    """Return the metrics. The `server` name is hashed, like all potentially private values."""
    told = [*issuers]
    return [
        *(line for file in files if file.subject for line in _of_file(server, file)),
        *(line for issuer in told for line in _of_issuer(server, issuer)),
    ]


def _of_file(server: str, file: FollowedFile) -> Iterator[str]:
    name, id_ = f"apiserver_{file.subject}_config_controller", _digest(server)
    for outcome, reloads in file.reloads.items():
        labels = f'{{status="{outcome}",apiserver_id_hash="{id_}"}}'
        yield f"{name}_automatic_reloads_total{labels} {reloads.count}"
        yield f"{name}_automatic_reload_last_timestamp_seconds{labels} {reloads.last_s:.3f}"
    hash_ = f"sha256:{file.digest}"
    yield f'{name}_last_config_info{{apiserver_id_hash="{id_}",hash="{hash_}"}} 1'


def _of_issuer(server: str, issuer: JwtIssuer) -> Iterator[str]:
    who = f'jwt_issuer_hash="{_digest(issuer.url)}",apiserver_id_hash="{_digest(server)}"'
    for outcome, at_s in issuer.fetches.items():
        yield f'{KEYS}_timestamp_seconds{{result="{outcome}",{who}}} {at_s:.3f}'
    if issuer.key_set:
        yield f'{KEYS}_key_set_info{{{who},hash="{_digest(issuer.key_set)}"}} 1'


def _digest(text: str) -> str:
    return f"sha256:{hashlib.sha256(text.encode()).hexdigest()}"
