"""Builds and reads the kubeconfig in a cluster's directory."""

from __future__ import annotations

import base64
from pathlib import Path
from typing import Any

from actors import state_files
from cluster.machinery import config_files
from cluster.machinery.codec import yaml_codec
from cluster.pki import KeyPair

_EXTENSIONS: config_files.Fields = {"extensions": [{}]}
_FIELDS: config_files.Fields = {
    "clusters": [{"cluster": _EXTENSIONS}],
    "users": [{"user": _EXTENSIONS}],
    "contexts": [{"context": {}}],
    **_EXTENSIONS,
}


def context_name(cluster: str) -> str:
    return f"raykube-{cluster}"


def build(cluster: str, server: str, authority: bytes, admin: KeyPair) -> dict[str, Any]:
    """Build a kubeconfig for the cluster's administrator, with embedded credentials."""
    name = context_name(cluster)
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [
            {
                "name": name,
                "cluster": {"server": server, "certificate-authority-data": embed(authority)},
            }
        ],
        "users": [
            {
                "name": name,
                "user": {
                    "client-certificate-data": embed(admin.certificate),
                    "client-key-data": embed(admin.key),
                },
            }
        ],
        "contexts": [{"name": name, "context": {"cluster": name, "user": name}}],
        "current-context": name,
    }


def read(path: Path) -> dict[str, Any]:
    """Read a kubeconfig file. Raises OSError or ValueError."""
    return parse(path.read_bytes(), path)


def parse(data: bytes, path: Path) -> dict[str, Any]:
    config = config_files.parse(data, str(path), _FIELDS, lenient=True)
    if (kind := config.get("kind") or "Config") != "Config":
        raise ValueError(f"{path}: expected a kubeconfig with kind Config, found kind {kind}")
    return config


def certificate_of(path: Path) -> bytes:
    """Return the administrator's certificate from a kubeconfig that `build` created."""
    config = read(path)
    return base64.b64decode(config["users"][0]["user"]["client-certificate-data"])


def server_of(path: Path) -> str:
    """Return the API server URL from a kubeconfig that `build` created."""
    config = read(path)
    return str(config["clusters"][0]["cluster"]["server"])


def embed(data: bytes) -> str:
    return base64.b64encode(data).decode()


def write(path: Path, config: dict[str, Any]) -> None:
    """Write the kubeconfig in a cluster's directory."""
    state_files.write_durable(path, encode(config))


def encode(config: dict[str, Any]) -> bytes:
    return yaml_codec.encode(config, sort_keys=False)
