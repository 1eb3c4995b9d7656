"""Schedules a batch of pods in order, taking earlier placements into account.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from cluster.scheduler.framework.cycle import Cycle
from cluster.scheduler.framework.decision import Decision
from cluster.scheduler.model.pod_info import PodInfo


@dataclass
class Outcome:
    """The result of scheduling a batch of pods, keyed by pod UID.

    `bindings` holds the node of each scheduled pod, and `failed` holds the decision for each
    unschedulable pod.
    """

    bindings: dict[str, str] = field(default_factory=dict)
    failed: dict[str, Decision] = field(default_factory=dict)


def schedule(cycle: Cycle, pods: Iterable[PodInfo]) -> Outcome:
    """Choose nodes for pods in order, adding each placed pod to the scheduler's cache."""
    outcome = Outcome()
    for pod in pods:
        decision = cycle.decide(pod)
        if decision.node:
            cycle.columns.put_pod(decision.node, pod)
            outcome.bindings[pod.uid] = decision.node
        else:
            outcome.failed[pod.uid] = decision
    return outcome
