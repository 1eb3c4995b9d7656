"""Computes the status of a Chaos Mesh object, with Chaos Mesh's fields and raykube's verdict.

The status is also the controller's persistent state. `startTime` is the time of the first
injection, and an object with an `endTime` does not run again. This module does no I/O.
"""

from __future__ import annotations

import copy

from cluster.lab.chaos.faults.evidence import Occurrence
from cluster.lab.chaos.mesh.definitions import CHAOS
from cluster.lab.chaos.mesh.faults import is_one_shot
from cluster.lab.chaos.mesh.object_run import ObjectRun, is_resumable
from cluster.lab.chaos.mesh.translation import is_paused
from cluster.lab.results.claims import UNDECIDED
from cluster.machinery import meta
from cluster.machinery.meta import Object

WAITING, PAUSED, RUNNING, INVALID = "Waiting", "Paused", "Running", "Invalid"
RECORDS_MAX, REASONS_MAX = 1000, 20
ABANDONED = "the experiment controller stopped before the run was judged"
_CONDITIONS = {
    "StatusCheck": (
        "Completed", "DurationExceed", "FailureThresholdExceed", "SuccessThresholdExceed",
    ),
    "Workflow": ("Scheduled", "Accomplished"),
    "Schedule": ("Paused",),
} | dict.fromkeys(CHAOS, ("Selected", "AllInjected", "AllRecovered", "Paused"))  # fmt: skip


class Status:
    """A working copy of an object's status. It starts empty if the object's spec has changed."""

    def __init__(self, obj: Object, now_s: float) -> None:
        self._obj, self._now_s = obj, now_s
        generation, old = obj["metadata"]["generation"], obj.get("status") or {}
        is_current = old.get("observedGeneration") == generation
        self.fields: Object = copy.deepcopy(old) if is_current else {}
        self.fields["observedGeneration"] = generation
        if not is_current:
            self._set(**dict.fromkeys(_CONDITIONS[obj["kind"]], False))
        if "Paused" in _CONDITIONS[obj["kind"]]:
            self._set(Paused=is_paused(obj))

    @property
    def verdict(self) -> str:
        return str(self.fields.get("verdict", ""))

    @property
    def is_finished(self) -> bool:
        return "endTime" in self.fields or self.verdict == INVALID

    @property
    def elapsed_s(self) -> float:
        start = self.fields.get("startTime")
        return self._now_s - meta.parse_time(start) if start else 0.0

    def _set(self, **conditions: bool | None) -> None:
        for name, holds in conditions.items():
            new = {"type": name, "status": "Unknown" if holds is None else str(holds)}
            meta.set_condition({"status": self.fields}, new, self._now_s)

    def decide(self, verdict: str, *reasons: str) -> None:
        self.fields |= {"verdict": verdict, "reasons": [*reasons[:REASONS_MAX]]}
        if self._obj["kind"] in CHAOS and verdict in (WAITING, PAUSED, INVALID):
            phase = "Run" if verdict == WAITING else "Stop"
            self.fields.setdefault("experiment", {})["desiredPhase"] = phase

    def begin(self, seed: int, warnings: list[str]) -> None:
        self.decide(RUNNING)
        self.fields.setdefault("startTime", meta.format_time(self._now_s))
        self.fields |= {"seed": seed, "warnings": warnings[:REASONS_MAX]}
        if self._obj["kind"] in CHAOS:
            self.fields["experiment"] = {"desiredPhase": "Run"}
            self._set(Selected=False, AllInjected=False, AllRecovered=False)

    def finish(self) -> None:
        self.fields.setdefault("endTime", meta.format_time(self._now_s))
        if self._obj["kind"] == "StatusCheck":
            self.fields["completionTime"] = self.fields["endTime"]
            self._set(Completed=True)

    def abandon(self) -> None:
        """Mark a run whose process has died as Undecided.

        Its faults must already have been removed.
        """
        self.decide(UNDECIDED, ABANDONED)
        if not is_resumable(self._obj):
            self.finish()
        elif self._obj["kind"] in CHAOS:
            experiment = self.fields.setdefault("experiment", {})
            experiment["desiredPhase"] = "Stop"
            for record in experiment.get("containerRecords", ()):
                record |= {"phase": "Not Injected", "recoveredCount": 1}
            self._set(AllInjected=False, AllRecovered=True)

    def follow(self, run: ObjectRun) -> None:
        if run.runner is not None:
            self.fields["run"] = run.runner.record.name
            if self._obj["kind"] in CHAOS:
                self._follow_faults(run)
            elif self._obj["kind"] == "StatusCheck":
                self._follow_check(run)
            else:
                is_complete = run.runner.now() >= run.request.experiment.duration_s
                self._set(Scheduled=True)
                if "endTime" not in self.fields:
                    self._set(Accomplished=is_complete and not run.is_in_force)
        if not run.is_in_force and run.is_last:
            self.finish()
        if run.result is not None:
            self.decide(run.result["verdict"], *run.result["reasons"])
        elif run.is_done:
            self.decide(
                UNDECIDED, f"the run was not judged; see the report {self.fields.get('run')}"
            )

    def _follow_faults(self, run: ObjectRun) -> None:
        assert run.runner is not None
        started, now_s = run.runner.occurrences, run.runner.now()
        is_lasting = not is_one_shot(self._obj["kind"], self._obj["spec"])
        is_over = is_lasting and not run.is_in_force
        has_expired = is_lasting and any(now_s > o.at_s + o.fault.for_s for o in started)
        is_complete = len(started) == len(run.request.experiment.faults) and all(
            each.targets and len(each.targets) == len(each.pod_uids) for each in started
        )
        ids = sorted({name for each in started for name in _record_ids(each)})
        is_recovered = None if is_over and run.runner.leftovers else is_over and bool(ids)
        self._set(
            Selected=any(each.pod_uids for each in started),
            AllInjected=is_complete and not is_over and not has_expired,
            AllRecovered=is_recovered,
        )
        record = {
            "selectorKey": ".", "phase": "Not Injected" if is_recovered else "Injected",
            "injectedCount": 1, "recoveredCount": int(bool(is_recovered)),
        }  # fmt: skip
        self.fields["experiment"] = {
            "desiredPhase": "Stop" if is_over else "Run",
            "containerRecords": [{"id": name, **record} for name in ids[:RECORDS_MAX]],
        }

    def _follow_check(self, run: ObjectRun) -> None:
        assert run.runner is not None
        for history in (monitor.history for monitor in run.runner.monitors):
            self.fields["count"] = history.probes
            if not run.is_in_force and "endTime" not in self.fields:
                never_held = not history.held_before and bool(history.last_problem)
                has_failed, spec = history.exceeded or never_held, self._obj["spec"]
                has_run_out = run.runner.now() >= run.request.experiment.duration_s
                successes = history.probes - history.failures
                self._set(
                    FailureThresholdExceed=has_failed,
                    SuccessThresholdExceed=not has_failed and successes >= spec["successThreshold"],
                    DurationExceed=has_run_out and run.is_last and spec["mode"] == "Continuous",
                )


def _record_ids(occurrence: Occurrence) -> list[str]:
    """Return a fault's targets in Chaos Mesh's format: NAMESPACE/POD or NAMESPACE/POD/CONTAINER."""
    selector = occurrence.fault.target.pods
    assert selector is not None
    pods = [n if "/" in n else f"{selector.namespaces[0]}/{n}" for n in occurrence.targets]
    return [f"{pod}/{container}" for pod in pods for container in selector.containers] or pods
