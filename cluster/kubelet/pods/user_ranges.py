"""Allocates host UID ranges to pods with their own user namespace.

Each such pod gets 65,536 exclusive IDs, recorded in `DATA/pods/UID/users.json` for as long as the
pod exists. Nodes that share a host start at different offsets.
"""

from __future__ import annotations

import os

from actors import state_files
from cluster.engine import records

LENGTH = 65_536
_PODS_MAX = 250
_FILE = "users.json"


class UsersExhausted(Exception):
    """No range of host UIDs is free for another user namespace."""


def first_of(data_dir: str, pod_uid: str, node: int) -> int:
    """Return the host UID of the pod's root user. Raises UsersExhausted.

    `node` is the node's number on the host, from 0 to 255.
    """
    known = {
        uid: record["slot"]
        for uid in records.pod_uids(data_dir)
        if (record := _read(data_dir, uid))
    }
    slot = known.get(pod_uid)
    if slot is None:
        slot = next((n for n in range(_PODS_MAX) if n not in known.values()), None)
        if slot is None:
            raise UsersExhausted(f"{_PODS_MAX} pods of this node have user namespaces already")
        folder = os.path.join(data_dir, "pods", pod_uid)
        os.makedirs(folder, exist_ok=True)
        state_files.write_disposable_json(os.path.join(folder, _FILE), {"slot": slot})
    return (1 + node * _PODS_MAX + slot) * LENGTH


def _read(data_dir: str, uid: str) -> dict[str, int] | None:
    return records.read_json(os.path.join(data_dir, "pods", uid), _FILE)
