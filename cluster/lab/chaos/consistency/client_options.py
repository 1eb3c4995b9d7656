"""Checks the `client.options` of workloads and traffic."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable
from typing import Any, TypeVar

from cluster.machinery import config_files
from cluster.machinery.meta import Object

log = logging.getLogger(__name__)
T = TypeVar("T")

_LIBPQ = """
    application_name channel_binding client_encoding connect_timeout dbname
    fallback_application_name gssdelegation gssencmode gsslib host hostaddr keepalives
    keepalives_count keepalives_idle keepalives_interval krbsrvname load_balance_hosts
    max_protocol_version min_protocol_version oauth_client_id oauth_client_secret oauth_issuer
    oauth_scope options passfile password port require_auth requirepeer requiressl scram_client_key
    scram_server_key service ssl_max_protocol_version ssl_min_protocol_version sslcert sslcertmode
    sslcompression sslcrl sslcrldir sslkey sslkeylogfile sslmode sslnegotiation sslpassword
    sslrootcert sslsni target_session_attrs tcp_user_timeout user
"""
_OPTIONS: dict[str, config_files.Fields] = {
    "redis": {"sentinel": str, "wait": int, "ttl": float},
    "etcd": {
        "serializable": bool,
        "ttl": int,
        "ca_cert": object,
        "cert_cert": str,
        "cert_key": str,
    },
    "postgres": {
        **config_files.strings("isolation", *_LIBPQ.split()),
        "replication": object,
        "prepare_threshold": int,
    },
}


def check(spec: Object, part: str) -> None:
    """Raise FieldError if a built-in client in the list `spec[part]` has an invalid option."""
    for number, entry in enumerate(spec.get(part, ())):
        client = entry["client"]
        if "driver" in client:
            field = f"spec.{part}[{number}].client.options"
            config_files.check(
                client.get("options", {}), _OPTIONS[client["driver"]], field, closed=True
            )


def read_file(data: bytes, path: str, part: str, use: Callable[[Object], T]) -> T:
    """Read a file that has clients in the list `spec[part]`, like `config_files.read`."""
    document = config_files.parse(data, path)
    _restore_strings(document, config_files.verbatim(data, path), part)
    with config_files.locating(data, path):
        return use(document)


def _restore_strings(document: Object, written: Object, part: str) -> None:
    """Keep options such as `password: 0123` as written, in a document that is not validated yet.

    The types of a user's own options are unknown, so an octal number there gets a warning.
    """
    for client, source in zip(_clients(document, part), _clients(written, part), strict=True):
        options = client["options"]
        if expected := _OPTIONS.get(str(client.get("driver"))):
            client["options"] = config_files.restore_strings(options, source["options"], expected)
            continue
        for name, text in source["options"].items():
            if isinstance(options.get(name), int) and re.fullmatch(r"0\d+", str(text)):
                log.warning(
                    "client.options.%s is read as an octal number; quote it if it is text", name
                )


def _clients(document: Object, part: str) -> list[Object]:
    spec: Any = document.get("spec")
    entries = spec.get(part) if isinstance(spec, dict) else None
    clients = []
    for entry in entries if isinstance(entries, list) else ():
        match entry:
            case {"client": {"options": dict()}}:
                clients.append(entry["client"])
    return clients
