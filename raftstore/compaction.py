"""Automatic compaction, in which the leader discards old revisions by age or by count.

As with etcd's `--auto-compaction-mode` and `--auto-compaction-retention`, the mode "periodic" keeps
the last `retention` seconds of history, and the mode "revision" keeps the last `retention`
revisions.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from typing import Any, Literal, NamedTuple

from raftstore.errors import InvalidRequest

SAMPLES = 10
"""The number of revision samples per retention period."""
REVISION_CHECK_S = 300.0


class CompactionPolicy(NamedTuple):
    """The settings for automatic compaction.

    `retention` is in seconds or revisions, depending on the mode.
    """

    mode: Literal["off", "periodic", "revision"] = "off"
    retention: float = 0

    @classmethod
    def of(cls, setting: Mapping[str, Any] | None) -> CompactionPolicy:
        """Build a policy from the setting `{"mode": ..., "retention": ...}`.

        Raises InvalidRequest.
        """
        policy = cls(**(setting or {}))
        if policy.mode not in ("off", "periodic", "revision"):
            raise InvalidRequest(f"unknown compaction mode {policy.mode!r}")
        if policy.mode != "off" and policy.retention <= 0:
            raise InvalidRequest("compaction needs a retention above 0")
        return policy

    @property
    def interval_s(self) -> float:
        """Return how often to check whether a compaction is due, in seconds."""
        if self.mode == "periodic":
            return min(self.retention / SAMPLES, REVISION_CHECK_S)
        return REVISION_CHECK_S


class Compactions:
    """Decides when to compact. Call `due` every `policy.interval_s`."""

    def __init__(self, policy: CompactionPolicy) -> None:
        self._policy = policy
        self._samples: deque[tuple[float, int]] = deque()

    def due(self, now_s: float, revision: int, compacted_revision: int) -> int:
        """Return the revision to compact to now, or 0 if no compaction is due."""
        if self._policy.mode == "revision":
            target = revision - int(self._policy.retention)
        else:
            target = self._old_revision(now_s, revision)
        return target if target > max(compacted_revision, 0) else 0

    def _old_revision(self, now_s: float, revision: int) -> int:
        """Return the newest revision that is known to be older than the retention."""
        self._samples.append((now_s, revision))
        found = 0
        while self._samples and self._samples[0][0] <= now_s - self._policy.retention:
            found = self._samples.popleft()[1]
        return found
