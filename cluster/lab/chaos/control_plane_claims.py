"""The claims that an experiment makes about raykube itself. This module does no I/O."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from cluster.lab.chaos import coverage, observations
from cluster.lab.chaos.load.history import WRITES
from cluster.lab.chaos.observations import Observations
from cluster.lab.chaos.spec.action_types import OnActors, OnPods
from cluster.lab.chaos.spec.actions import ACTIONS
from cluster.lab.chaos.spec.experiment import Experiment
from cluster.lab.results.claims import Claim, Counterexample, objective
from cluster.lab.results.records import Figures, Objective


def consistency(seen: Observations, wrong: Sequence[str]) -> Iterator[Claim]:
    """Yield the claims about the load's requests. `wrong` describes the wrong responses."""
    writes = sum(call.outcome == "ok" and call.verb in WRITES for call in seen.calls)
    doubts = [] if writes else ["no write was acknowledged"]
    losses = [*seen.differences]
    if seen.writes is None:
        doubts.insert(0, "failed to read the store, so it is unknown whether writes were lost")
    elif lost := observations.lost_writes(seen):
        first = lost[0].since(seen.begun_s)
        losses.insert(0, f"{len(lost)} acknowledged writes are lost, first {first}")
    evidence = f"{writes:,} acknowledged writes are in its history"
    yield Claim("the store lost no write", evidence, [*map(Counterexample, losses)], doubts)
    events = sum(len(watched.seen) for watched in seen.watched)
    evidence = f"{len(seen.calls):,} requests and {events:,} watch events agree with the store"
    yield Claim("the API responded correctly", evidence, [*map(Counterexample, wrong)], doubts)


def workloads(seen: Observations) -> Claim:
    statement = "workload objects recovered"
    if seen.workloads is None:
        doubt = "failed to read the store, so it is unknown whether the workloads recovered"
        return Claim(statement, doubts=[doubt])
    failures = [Counterexample(text) for text in seen.workloads]
    failures += (Counterexample(text, excess=1) for text in seen.unsettled)
    evidence = "every revision was checked, and the objects are in their desired state"
    return Claim(statement, evidence, failures)


def recovery(experiment: Experiment, seen: Observations) -> Claim:
    took_s, limit_s = seen.whole_after_s, experiment.component_recovery_s
    failures = [Counterexample(text) for text in _unexpected_restarts(seen)]
    if (took_s is None or took_s > limit_s) and not seen.stopped:
        text = f"the cluster did not recover within {limit_s:g} s after the last fault"
        failures.insert(0, Counterexample(text, excess=1))
    evidence = "" if took_s is None else f"all were ready {took_s:.1f} s after the last fault"
    return Claim("raykube's components recovered", evidence, failures)


def _unexpected_restarts(seen: Observations) -> Iterator[str]:
    components, pods = {*seen.restarted}, {*seen.lives.restarted}
    for fault in (each for each in seen.faults if each["targets"]):
        effect, on_pods = coverage.process_effect(fault), ACTIONS[fault["action"]].variant(OnPods)
        on_actors = ACTIONS[fault["action"]].variant(OnActors)
        if on_actors and on_actors.injector == "preempt":
            return  # Components move when a host leaves, and again when it returns.
        if effect != "runs":
            components -= {*fault["targets"]}
        if effect == "exits with its pods":
            pods.clear()
        elif on_pods and on_pods.may_stop_containers:
            pods -= {name.rpartition("/")[2] for name in fault["targets"]}
    for name in sorted(components):
        yield f"{name} restarted, although no fault stopped it"
    for name in sorted(pods):
        yield f"a container of the load's pod {name} restarted, although no fault stopped it"


def objectives(experiment: Experiment, seen: Observations, figures: Figures) -> Iterator[Objective]:
    """Compare each measurement that the experiment limits with its limit."""
    calls = [call for call in seen.calls if not call.server]
    if (limit_s := experiment.longest_outage_s) is not None:
        measured_s = figures["longestOutageSeconds"] if calls else None
        yield objective("longest outage", measured_s, limit_s)
    if (limit_s := experiment.longest_write_outage_s) is not None:
        measured_s = figures["longestWriteOutageSeconds"] if calls else None
        yield objective("longest write outage", measured_s, limit_s)
    if (limit_s := experiment.longest_pod_start_s) is not None:
        measured_s = figures["slowestPodStartSeconds"] if seen.lives.starts else None
        yield objective("slowest pod start", measured_s, limit_s)
    if (limit_s := experiment.p99_latency_s) is not None:
        p99_s = round((figures["p99Milliseconds"] or 0) / 1000, 4)
        has_responses = any(call.outcome == "ok" for call in calls)
        yield objective("p99 latency", p99_s if has_responses else None, limit_s)
