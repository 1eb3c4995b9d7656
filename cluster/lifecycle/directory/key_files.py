"""Writes and reads the keys that stay the same for a cluster's lifetime."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path

from actors import files
from actors.placement import Machine
from cluster import compose
from cluster.lifecycle.errors import LifecycleError
from cluster.pki import KeyPair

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
    files.replace(Path(cluster.path("pki", name)), content)


def contents(folder: str) -> dict[str, bytes]:
    """Return the contents of the key files that exist in `folder`, by file name."""
    paths = [Path(folder, "pki", name) for name in (*NEEDED, *FRONT_PROXY)]
    return {path.name: path.read_bytes() for path in paths if path.exists()}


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


def read(cluster: compose.ClusterSpec, machines: Iterable[Machine]) -> compose.Keys:
    """Read the keys from the local cluster directory or else from other hosts. Raises
    LifecycleError.
    """
    found = contents(cluster.folder)
    if not set(NEEDED) <= set(found):
        from actors.hosts import ray as ray_host

        for machine in machines:
            found |= ray_host.ask(machine, f"{__name__}:contents", cluster.folder)
    try:
        return parse(cluster.name, found)
    except KeyError as error:
        raise LifecycleError(
            f"{error.args[0]} of cluster {cluster.name} is on none of its hosts: "
            "data that was signed or encrypted with this key is unusable without it",
            hint=f"put it back into {cluster.path('pki')}, or start from a backup: "
            "`raykube up --restore FILE` under another --name",
        ) from None
