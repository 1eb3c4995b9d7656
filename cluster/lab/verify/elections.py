"""Checks that no Lease is taken from a holder that may still act as the leader."""

from __future__ import annotations

from collections.abc import Iterator

from cluster.lab.verify.history import Change

ELECTIONS = ("/kube-controller-manager", "/kube-scheduler")
"""Other Leases differ: a restarted API server takes over its identity Lease at once."""


class Elections:
    """Checks changes of leader. A leader may act for `renew_s` after its last renewal."""

    def __init__(self, renew_s: float) -> None:
        self._renew_s = renew_s
        self._renewed_s: dict[str, float] = {}

    def check(self, change: Change) -> Iterator[str]:
        if change.kind != "Lease" or not change.key.endswith(ELECTIONS):
            return
        old, new = (
            (lease or {}).get("spec", {}).get("holderIdentity")
            for lease in (change.old, change.new)
        )
        age_s = change.now_s - self._renewed_s.get(change.key, 0.0)
        self._renewed_s[change.key] = change.now_s
        if old and new and old != new and age_s < self._renew_s:
            yield f"{new} took {change.key} only {age_s:.1f} s after {old} renewed it"
