"""Compares a workload's operations after the faults with those before. This module does no I/O."""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence

from cluster.lab.chaos.baseline import Sample
from cluster.lab.chaos.consistency.spec import Workload
from cluster.lab.chaos.stability import RequestStability, Window
from cluster.lab.verify.consistency.operations import Operation


def is_write(operation: Operation) -> bool:
    if operation.function == "transact":
        return any(step[0] == "append" for step in operation.arguments[0])
    return operation.function not in ("read", "members")


class WorkloadStability(RequestStability):
    """Some endpoints may reject writes, as many as before the faults. A failover changes which.

    `history` has the operations so far, and `writable` the endpoints that the rehearsal wrote to.
    """

    def __init__(
        self,
        window: Window,
        workload: Workload,
        history: Sequence[Operation],
        writable: Collection[str],
    ) -> None:
        self._workload = workload
        self._written_s = {workload.endpoint(n): -math.inf for n in range(workload.clients)}
        """The time of each endpoint's last successful write."""
        # The errors of the rehearsal may only show that the application was still starting.
        before = [
            each
            for each in history
            if each.returned_s <= window.first_fault_s and not (each.is_probe and each.error)
        ]
        self.writable_before = {*writable}
        self.writable_before.update(
            workload.endpoint(each.client) for each in before if is_write(each) and not each.error
        )
        self.last_writes: dict[int, Operation] = {}
        """Each client's last successful write since the window's earliest start, or last write."""
        self.last_failure: Operation | None = None
        allowed_share = 1 - workload.success_percent / 100 if workload.success_percent else 0.0
        super().__init__(
            window,
            [self._sample(each) for each in before if self._counts(each, self.writable_before)],
            noun="operation",
            timeout_s=4 * workload.timeout_s,
            allowed_share=allowed_share,
        )
        self.add_operations(history)

    def add_operations(self, operations: Sequence[Operation]) -> None:
        later = [each for each in operations if each.returned_s > self.window.faults_end_s]
        later.sort(key=lambda each: each.returned_s)
        for write in filter(is_write, later):
            self._note_write(write)
        by_last_write = sorted(self._written_s, key=self._written_s.__getitem__, reverse=True)
        writable = by_last_write[: len(self.writable_before)]
        for operation in later:
            if self._counts(operation, writable):
                self.add(self._sample(operation))
                self.last_failure = operation if operation.error else self.last_failure

    def _note_write(self, write: Operation) -> None:
        if not write.error:
            self._written_s[self._workload.endpoint(write.client)] = write.returned_s
        last = self.last_writes.get(write.client)
        has_succeeded = last and not last.problem and last.returned_s >= self.window.start_s
        if not (has_succeeded and write.problem):
            self.last_writes[write.client] = write

    def _counts(self, operation: Operation, writable: Collection[str]) -> bool:
        return self._workload.endpoint(operation.client) in writable or not is_write(operation)

    def _sample(self, operation: Operation) -> Sample:
        what = f"{operation.function} at {self._workload.endpoint(operation.client)}"
        problem = f"{what}: {operation.error}" if operation.error else ""
        # A probe's latency includes its new connection.
        is_timed = not operation.is_probe
        return Sample(operation.invoked_s, operation.returned_s, problem, is_timed)
