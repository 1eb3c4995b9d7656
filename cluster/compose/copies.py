"""Which files of a cluster's directory are replicated, and which copy on a host is valid.

The host whose directory has `cluster.json` is the supervisor's. The hosts of the store's members
have a replica in a subdirectory.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
from collections.abc import Iterator
from pathlib import Path

from actors import added, discovery, files, overrides, replica
from actors.fencing import Term
from actors.replica import Replica, Version
from cluster.compose.actor_spec_builder import HOME

SPEC, PLAN, MACHINES = "cluster.json", "plan.json", "machines.json"
_KEYS = (
    "ca.crt", "ca.key", "front-proxy-ca.crt", "front-proxy-ca.key", "service-account.key",
    "encryption.yaml", "store-client.crt", "store-client.key",
)  # fmt: skip
FILES = (
    *(f"pki/{name}" for name in _KEYS),
    PLAN, MACHINES, added.FILE_NAME, overrides.FILE_NAME, "actors", "store-members", "ray-address",
    "aux-store-members", "ray-head", "kubeconfig", "kubeconfig-path", "etcd.env", replica.TERM,
    SPEC,
)  # fmt: skip
"""SPEC is written last, because it makes a directory valid."""
_LOCK = "replica.lock"


def is_primary(folder: str) -> bool:
    """Return whether the supervisor runs on this host, or ran here as far as this host knows."""
    return Path(folder, SPEC).exists()


def has_replica(folder: str) -> bool:
    return Path(replica.path(folder), SPEC).exists()


def best(folder: str) -> str:
    """Return the directory with this host's newest copy. It may not exist."""
    if not has_replica(folder):
        return folder
    if is_primary(folder) and version(folder) >= version(replica.path(folder)):
        return folder
    return replica.path(folder)


def version(directory: str) -> Version:
    return replica.version(directory, FILES)


def offer(folder: str) -> tuple[Version, bool] | None:
    """Return the version of this host's newest copy, and whether it is the primary one.

    A cluster with a private Ray head is never offered, although it may have the same name.
    """
    directory = best(folder)
    try:
        spec = json.loads(Path(directory, SPEC).read_text(encoding="utf-8"))
    except FileNotFoundError:
        return None
    return (version(directory), directory == folder) if spec.get("home") else None


def read(folder: str) -> Replica:
    """Read this host's newest copy."""
    return replica.read(best(folder), FILES)


def promote(folder: str, copy: Replica, pin: str, address: str) -> None:
    """Make `copy` the primary one, on the host with this pin and address."""
    spec = json.loads(copy.contents[SPEC]) | {"home": pin}
    rows = [
        row | {"here": row["address"] == address} for row in json.loads(copy.contents[MACHINES])
    ]
    changed = {SPEC: json.dumps(spec).encode(), MACHINES: json.dumps(rows).encode()}
    for name in set(FILES) - set(copy.contents):
        Path(folder, name).unlink(missing_ok=True)
    replica.write(folder, Replica(copy.version, {**copy.contents, **changed}))


def demote(folder: str, term: Term, cluster: str) -> None:
    """Give up the primary copy if it belongs to an earlier term of the cluster with this id."""
    own, own_cluster = replica.read_term(folder)
    if not is_primary(folder) or own_cluster != cluster or own >= term:
        return
    spec = json.loads(Path(folder, SPEC).read_text(encoding="utf-8"))
    if spec["home"] == term.host:
        return  # The later term is this host's own, or the hosts share the directory.
    files.replace_json(Path(folder, HOME), {"home": term.host, "network": spec["network"]})
    for name in (SPEC, PLAN, "kubeconfig", discovery.FILE_NAME):
        Path(folder, name).unlink(missing_ok=True)


@contextlib.contextmanager
def maintaining(folder: str) -> Iterator[None]:
    """Mark this host's replica as maintained, for as long as this process lives."""
    lock = os.open(os.path.join(folder, _LOCK), os.O_RDWR | os.O_CREAT, 0o600)
    try:
        fcntl.flock(lock, fcntl.LOCK_SH)
        yield
    finally:
        os.close(lock)


def is_maintained(folder: str) -> bool:
    """Return whether this host has a replica, and a standby that updates it."""
    try:
        with open(os.path.join(folder, _LOCK), "rb") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return has_replica(folder)
    except FileNotFoundError:
        pass
    return False
