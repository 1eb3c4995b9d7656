"""Freezes a container's cgroup, whose directory is the `freezer` field of the helper's record."""

from __future__ import annotations

import contextlib
import os

from cluster.kubelet.faults.helpers import serving
from cluster.kubelet.faults.helpers.serving import Rules, Target


class Freezer(serving.Effect):
    def __init__(self, target: Target) -> None:
        super().__init__(target)
        self._directory: str = target.record["freezer"]
        self._is_v1 = os.path.exists(os.path.join(self._directory, "freezer.state"))
        self._unconfirmed: set[str] = set()
        self._rules: Rules = {}

    def apply(self, rules: Rules) -> None:
        self._unconfirmed = (self._unconfirmed | rules.keys() - self._rules.keys()) & rules.keys()
        self._rules = rules
        self._set(frozen=bool(rules))
        self.tick()

    def tick(self) -> None:
        if self._is_v1 and self.target.is_dying():  # With v1, SIGKILL waits for the thaw.
            self.close()
        elif self._unconfirmed:
            with contextlib.suppress(OSError):  # The cgroup is removed when the container exits.
                self._confirm()

    def _confirm(self) -> None:
        """Check whether the freeze is complete, and count the frozen processes if so.

        The kernel reports a cgroup as frozen only when every task has stopped.
        """
        state = self._read("freezer.state" if self._is_v1 else "cgroup.events")
        if {"FROZEN", "frozen 1"} & set(state):
            processes = len(self._read("cgroup.procs"))
            while self._unconfirmed:
                self.observed[self._unconfirmed.pop()]["processes frozen"] += processes
        elif "FREEZING" in state:
            # With v1, a freeze that races with a fork stays incomplete until it is repeated.
            self._set(frozen=True)

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._set(frozen=False)

    def _set(self, *, frozen: bool) -> None:
        name, states = (
            ("freezer.state", ("THAWED", "FROZEN")) if self._is_v1 else ("cgroup.freeze", "01")
        )
        with open(os.path.join(self._directory, name), "w", encoding="utf-8") as file:
            file.write(states[frozen])

    def _read(self, name: str) -> list[str]:
        with open(os.path.join(self._directory, name), encoding="utf-8") as file:
            return file.read().splitlines()


if __name__ == "__main__":
    serving.main(Freezer)
