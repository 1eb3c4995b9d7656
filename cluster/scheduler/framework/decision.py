"""The result types of a scheduling cycle. Failure messages use kube-scheduler's wording."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from cluster.machinery.meta import Object
from cluster.scheduler.columns import Mask
from cluster.scheduler.model.pod_info import PodInfo

NOT_HELPFUL = "Preemption is not helpful for scheduling"
NO_VICTIMS = "No preemption victims found for incoming pod"


@dataclass
class Diagnosis:
    """The reasons why a pod fits on no node.

    `resolvable` marks the nodes on which preemption could help.
    """

    node_count: int
    reasons: Counter[str] = field(default_factory=Counter)
    refusal: str = ""
    resolvable: Mask | None = None
    plugins: set[str] = field(default_factory=set)
    """The plugins that rejected a node. The pod is retried when one of them sees a change."""

    def message(self, addition: str = "") -> str:
        """Format upstream's FitError. `addition` is the message of the PostFilter plugins."""
        if not self.node_count:
            return "no nodes available to schedule pods"
        parts = [f"0/{self.node_count} nodes are available:"]
        if self.refusal:
            parts.append(f"{self.refusal}.")
        elif self.reasons:
            parts.append(f"{histogram(self.reasons.items())}.")
        return " ".join([*parts, addition] if addition else parts)


def histogram(reasons: Iterable[tuple[str, int]]) -> str:
    return ", ".join(sorted(f"{count} {reason}" for reason, count in reasons))


@dataclass(frozen=True)
class Candidate:
    """A node on which preemption would make room for a pod.

    `victims` lists the pods to evict, most important first. `violations` is the number of
    PodDisruptionBudget violations.
    """

    node: str
    victims: tuple[PodInfo, ...]
    violations: int


@dataclass(frozen=True)
class Nomination:
    """The result of preemption: a node and its victims, or a message that explains the failure.

    If there is no node and `keeps` is set, the pod keeps its earlier nomination. `candidates` holds
    all suitable nodes, so that extenders can filter them.
    """

    node: str = ""
    victims: tuple[PodInfo, ...] = ()
    message: str = ""
    keeps: bool = False
    candidates: Sequence[Candidate] = ()
    stale_claims: tuple[Object, ...] = ()
    """The ResourceClaims to deallocate before the next attempt."""


@dataclass(frozen=True)
class Decision:
    """The result of a scheduling cycle. `node` is "" if the pod is unschedulable."""

    node: str = ""
    feasible_count: int = 0
    diagnosis: Diagnosis | None = None
    nomination: Nomination | None = None

    @property
    def message(self) -> str:
        if self.diagnosis is None:
            return ""
        return self.diagnosis.message(self.nomination.message if self.nomination else "")
