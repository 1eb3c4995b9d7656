"""Trials that remove and restore pods on nodes to test whether another pod would fit.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Protocol

import numpy as np

from cluster.scheduler.columns import Columns, Hypothetical, View
from cluster.scheduler.model.pod_info import PodInfo

Changes = Iterable[tuple[int, PodInfo]]
"""(position of the node in the trial, pod)"""


class Trial(Protocol):
    @property
    def view(self) -> View: ...

    def take(self, changes: Changes) -> None: ...

    def put(self, changes: Changes) -> None: ...

    def end(self) -> None:
        """Restore the original state."""
        ...


class Together:
    """A trial on many nodes at once, valid only if nodes do not affect each other."""

    def __init__(self, columns: Columns, nodes: Sequence[str]) -> None:
        rows = np.array([columns.rows[node] for node in nodes], np.intp)
        self.view = self._hypothetical = Hypothetical(columns, rows)

    def take(self, changes: Changes) -> None:
        self._hypothetical.account(changes, -1)

    def put(self, changes: Changes) -> None:
        self._hypothetical.account(changes, 1)

    def end(self) -> None:
        """Do nothing, because this trial does not modify the scheduler's cache."""


class Alone:
    """Simulates preemption on a single node by temporarily modifying the scheduler's cache.

    Unlike `Together`, this works with every plugin.
    """

    def __init__(self, columns: Columns, node: str) -> None:
        self._columns, self._node = columns, node
        self._before = {pod.uid: pod for pod in columns.pods_on(node)}
        self.view = View(columns, np.array([columns.rows[node]], np.intp))

    def take(self, changes: Changes) -> None:
        for _, pod in changes:
            self._columns.remove_pod(pod.uid)

    def put(self, changes: Changes) -> None:
        for _, pod in changes:
            self._columns.put_pod(self._node, pod)

    def end(self) -> None:
        now = {pod.uid for pod in self._columns.pods_on(self._node)}
        for uid in now - self._before.keys():
            self._columns.remove_pod(uid)
        for uid in sorted(self._before.keys() - now):
            self._columns.put_pod(self._node, self._before[uid])
