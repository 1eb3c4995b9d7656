"""Writes and reads the keys that stay the same for a cluster's lifetime."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from itertools import product
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import serialization

from actors import replica, state_files
from actors.placement import Machine
from actors.seams import system_seams
from cluster import compose
from cluster.lifecycle.errors import KeyLost
from cluster.pki import KeyPair
from cluster.storage.encryption.config import validated

AUTHORITY, ACCOUNTS, ENCRYPTION = ("ca.crt", "ca.key"), "service-account.key", "encryption.yaml"
FRONT_PROXY = ("front-proxy-ca.crt", "front-proxy-ca.key")
NEEDED = (*AUTHORITY, ACCOUNTS, ENCRYPTION)


def write(cluster: compose.ClusterSpec, keys: compose.Keys) -> None:
    """Write the keys durably, readable only by their owner."""
    for names, pair in ((AUTHORITY, keys.authority), (FRONT_PROXY, keys.front_proxy)):
        _write(cluster, names[0], pair.certificate)
        _write(cluster, names[1], pair.key)
    _write(cluster, ACCOUNTS, keys.accounts)
    _write(cluster, ENCRYPTION, keys.encryption)


def _write(cluster: compose.ClusterSpec, name: str, content: bytes) -> None:
    state_files.write_durable(Path(cluster.path("pki", name)), content)


def contents(folder: str) -> dict[str, bytes]:
    """Return the contents of the intact key files in `folder` or its replica, by file name."""
    intact = {}
    for directory, name in product((replica.path(folder), folder), (*NEEDED, *FRONT_PROXY)):
        path = Path(directory, "pki", name)
        if content := state_files.read_disposable(path, partial(_validated, name)):
            intact[name] = content
    return intact


def _validated(name: str, content: bytes) -> bytes:
    if name == ENCRYPTION:
        return validated(content, system_seams())
    if name.endswith(".crt"):
        x509.load_pem_x509_certificate(content)
    else:
        serialization.load_pem_private_key(content, None)
    return content


def parse(cluster: str, found: Mapping[str, bytes]) -> compose.Keys:
    """Parse key files. Raises KeyError with the file name if an irreplaceable key is missing."""
    authority, accounts, encryption = (
        KeyPair(found[AUTHORITY[0]], found[AUTHORITY[1]]),
        found[ACCOUNTS],
        found[ENCRYPTION],
    )
    front_proxy = compose.new_front_proxy(cluster)
    if set(FRONT_PROXY) <= set(found):
        front_proxy = KeyPair(*(found[name] for name in FRONT_PROXY))
    return compose.Keys(authority, accounts, encryption, front_proxy)


def read(cluster: compose.ClusterSpec, machines: Sequence[Machine]) -> compose.Keys:
    """Read the keys from the local cluster directory or else from other hosts. Raises
    LifecycleError.
    """
    found = contents(cluster.folder)
    if machines and not set(NEEDED) <= set(found):
        from actors.hosts import ray as ray_host

        for machine in machines:
            found = ray_host.ask(machine, f"{__name__}:contents", cluster.folder) | found
    try:
        return parse(cluster.name, found)
    except KeyError as error:
        raise KeyLost(
            f"{error.args[0]} of cluster {cluster.name} is missing or damaged on all its hosts: "
            "data that was signed or encrypted with this key is unusable without it",
            hint=f"put it back into {cluster.path('pki')}, or start from a backup: "
            "`raykube up --restore FILE` under another --name",
        ) from None
