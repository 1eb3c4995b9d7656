"""Runs one applied Chaos Mesh object, and prunes the records of old runs."""

from __future__ import annotations

import asyncio
import shutil
from collections import Counter
from dataclasses import dataclass

from cluster.lab.chaos import execution
from cluster.lab.chaos.execution import Request
from cluster.lab.chaos.faults.actions import TARGET_RETRY_S, TARGET_TRIES
from cluster.lab.chaos.mesh.definitions import CHAOS
from cluster.lab.chaos.mesh.faults import is_one_shot
from cluster.lab.chaos.runner import Runner, Tell
from cluster.lab.results import runs
from cluster.lab.results.records import Result
from cluster.machinery import meta
from cluster.machinery.meta import Object

KEPT, KEPT_PER_NAMESPACE = 500, 50
_MARK = "namespace"
"""The file in the directory of a run that names the namespace of its object."""


def is_resumable(obj: Object) -> bool:
    """Return whether an object continues in a new run after a pause or a restart."""
    if obj["kind"] == "StatusCheck":
        return bool(obj["spec"]["mode"] == "Continuous")
    return obj["kind"] in CHAOS and not is_one_shot(obj["kind"], obj["spec"])


@dataclass
class ObjectRun:
    obj: Object
    """The object when the run began."""
    request: Request
    is_partial: bool
    """Whether the object lasts longer than this run may."""
    runner: Runner | None = None
    result: Result | None = None
    task: asyncio.Task[None] | None = None
    is_suspended: bool = False
    _is_stopping: bool = False

    @property
    def is_done(self) -> bool:
        return self.task is None or self.task.done()

    @property
    def is_in_force(self) -> bool:
        """Whether the run's faults are active or may still start."""
        is_active = self.runner is None or self.runner.phase in ("preparing", "running")
        return is_active and not self.is_done

    @property
    def is_last(self) -> bool:
        """Whether this is the Chaos Mesh object's final run.

        It is not if the object was paused, or if this run covers only a part of its duration.
        """
        is_used_up = self.runner and self.runner.now() >= self.request.experiment.duration_s
        return not (self.is_suspended or (self.is_partial and is_used_up))

    def stop(self, *, suspend: bool) -> None:
        if self.is_in_force and not self._is_stopping:
            self._is_stopping, self.is_suspended = True, suspend and is_resumable(self.obj)

    async def perform(self, folder: str, tell: Tell) -> None:
        """Run the experiment, and then delete the records of old runs.

        The caller must hold the cluster's experiment lock (see `runs.turn`).
        """
        self.result = await execution.perform(folder, self.request, tell, self._observe)
        await asyncio.to_thread(_prune, folder)

    async def _observe(self, runner: Runner) -> None:
        self.runner = runner
        (runner.record.directory / _MARK).write_text(meta.namespace(self.obj), encoding="utf-8")
        while not (self._is_stopping or self._hit_nothing(runner)):  # noqa: ASYNC110 - it polls
            await asyncio.sleep(0.1)
        runner.record.request_stop()

    def _hit_nothing(self, runner: Runner) -> bool:
        """Return whether every attempt to inject the Chaos Mesh object's fault has failed.

        In that case the run can end early.
        """
        failed = [each.problem and not each.targets for each in runner.occurrences]
        is_late = runner.now() > TARGET_TRIES * TARGET_RETRY_S
        return self.obj["kind"] in CHAOS and is_late and bool(failed) and all(failed)


def _prune(folder: str) -> None:
    """Delete the oldest finished runs of applied objects."""
    counts = Counter[str]()
    for mark in sorted(runs.directory(folder).glob(f"*/{_MARK}"), reverse=True):
        try:
            namespace = mark.read_text(encoding="utf-8")
        except FileNotFoundError:  # Another run is pruning too.
            continue
        if counts[namespace] < KEPT_PER_NAMESPACE and counts.total() < KEPT:
            counts[namespace] += 1
        elif mark.with_name(runs.RESULT).exists():
            shutil.rmtree(mark.parent, ignore_errors=True)
