"""Persists the ResourceClaims that drivers prepare.

A claim is saved before its driver is called.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from dataclasses import replace

from actors import state_files
from cluster.kubelet.devices.claims import Claim


class ClaimRecords:
    """The prepared ResourceClaims of a node, saved in `DATA/dra_manager_state`."""

    def __init__(self, data_dir: str) -> None:
        self._path = os.path.join(data_dir, "dra_manager_state")
        remedy = "delete this node's pods that use claims, then remove the file and its spare"
        found = map(Claim.from_dict, state_files.read_record(self._path, list, remedy) or ())
        self._known = {claim.key: claim for claim in found}

    def get(self, key: str) -> Claim | None:
        return self._known.get(key)

    def all(self) -> list[Claim]:
        return list(self._known.values())

    def pods(self) -> set[str]:
        return {uid for claim in self._known.values() for uid in claim.pods}

    def put(self, claims: Iterable[Claim]) -> None:
        self._known |= {claim.key: claim for claim in claims}
        self._save()

    def release(self, claims: Iterable[Claim], pod_uid: str) -> None:
        """Remove a pod from these claims, and drop the claims that no pod uses."""
        for claim in claims:
            left = claim.pods - {pod_uid}
            if left:
                self._known[claim.key] = replace(claim, pods=left)
            else:
                self._known.pop(claim.key, None)
        self._save()

    def _save(self) -> None:
        state_files.write_record(self._path, [claim.to_dict() for claim in self._known.values()])
