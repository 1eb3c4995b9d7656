"""Defines which files of a cluster directory are replicated, and selects a host's newest copy.

The primary copy is the directory that contains `cluster.json`, on the supervisor's host. Each host
that runs a store member keeps a replica in a subdirectory.
"""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from actors import added, discovery, files, overrides, replica, state_files
from actors.fencing import Term
from actors.replica import Replica, Version
from cluster.compose.actor_spec_builder import HOME

SPEC, PLAN, MACHINES = "cluster.json", added.PLAN, "machines.json"
OPERATIONS, CODE = "operations.json", "code-digest"
_KEYS = (
    "ca.crt", "ca.key", "front-proxy-ca.crt", "front-proxy-ca.key", "service-account.key",
    "encryption.yaml", "store-client.crt", "store-client.key",
)  # fmt: skip
FILES = (
    *(f"pki/{name}" for name in _KEYS),
    PLAN, MACHINES, added.FILE_NAME, overrides.FILE_NAME, "actors", "store-members", "ray-address",
    "aux-store-members", "ray-head", "kubeconfig", "kubeconfig-path", "etcd.env", replica.TERM,
    discovery.ADDRESSES, OPERATIONS, CODE, SPEC,
)  # fmt: skip
"""SPEC is written last, because it makes a directory valid."""
LOCK = "replica.lock"


def is_primary(folder: str) -> bool:
    """Return whether this host has the primary copy, meaning that it last ran the supervisor.

    The result can be stale if another host has taken over since.
    """
    return state_files.has_record(Path(folder, SPEC))


def read_spec(directory: str) -> dict[str, Any] | None:
    """Return the content of a directory's `cluster.json`, if it has one. Raises DamagedFile."""
    remedy = f"{replica.REMEDY}. Otherwise, run `raykube up --name OTHER --restore BACKUP`"
    return state_files.read_record(Path(directory, SPEC), lambda spec: {**spec}, remedy)


def has_replica(folder: str) -> bool:
    return Path(replica.path(folder), SPEC).exists()


def best(folder: str) -> str:
    """Return the directory that holds this host's newest copy of the cluster files.

    It may not exist.
    """
    if not has_replica(folder):
        return folder
    if is_primary(folder) and version(folder) >= version(replica.path(folder)):
        return folder
    return replica.path(folder)


def version(directory: str) -> Version:
    return replica.version(directory, FILES)


def offer(folder: str) -> tuple[Version, bool] | None:
    """Return the version of this host's newest copy, and whether it is the primary copy.

    A cluster with a private Ray head is ignored, even if it has the same name.
    """
    directory = best(folder)
    spec = read_spec(directory) or {}
    return (version(directory), directory == folder) if spec.get("home") else None


def read(folder: str) -> Replica:
    """Read this host's newest copy of the cluster files."""
    return replica.read(best(folder), FILES)


def promote(folder: str, copy: Replica, pin: str, address: str) -> None:
    """Write a replica into this host's cluster directory, making it the primary copy.

    `pin` and `address` identify this host, and are recorded as the supervisor's location.
    """
    spec = json.loads(copy.contents[SPEC]) | {"home": pin}
    rows = [
        row | {"here": row["address"] == address} for row in json.loads(copy.contents[MACHINES])
    ]
    changed = {SPEC: json.dumps(spec).encode(), MACHINES: json.dumps(rows).encode()}
    for name in set(FILES) - set(copy.contents):
        state_files.remove_record(Path(folder, name))
    replica.write(folder, Replica(copy.version, {**copy.contents, **changed}))


def demote(folder: str, term: Term, cluster: str) -> None:
    """Stop treating this host's cluster directory as the primary copy if a newer supervisor
    exists.

    `term` is the other supervisor's generation number, and `cluster` is the ID of its cluster.
    """
    own, own_cluster = replica.read_term(folder)
    if own_cluster != cluster or own >= term or (spec := read_spec(folder)) is None:
        return
    if spec["home"] == term.host:
        return  # The later term is this host's own, or the hosts share the directory.
    state_files.write_record(Path(folder, HOME), {"home": term.host, "network": spec["network"]})
    for name in ("kubeconfig", SPEC, PLAN, discovery.FILE_NAME):
        state_files.remove_record(Path(folder, name))


@contextlib.contextmanager
def maintaining(folder: str) -> Iterator[None]:
    """Hold a file lock that signals that this host's replica is being kept up to date.

    The standby supervisor holds this lock while it runs.
    """
    lock = files.share_lock(Path(folder, LOCK))
    try:
        yield
    finally:
        os.close(lock)


def is_maintained(folder: str) -> bool:
    """Return whether this host has a replica of the cluster directory that is kept up to date."""
    return files.is_locked(Path(folder, LOCK)) and has_replica(folder)
