"""Metrics of the PodSecurity plugin, under kube-apiserver's names."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from actors import prometheus
from cluster.apiserver.admission.chain import Review
from cluster.machinery.podsecurity import Level
from cluster.machinery.release import MINOR

_REQUEST = ("request_operation", "resource", "subresource")
_EVALUATION = ("decision", "mode", "policy_level", "policy_version", *_REQUEST)
_VERSIONS = frozenset({"latest", *(f"v1.{minor}" for minor in range(int(MINOR) + 1))})


class PodSecurityMetrics:
    def __init__(self) -> None:
        self._evaluations = Counter[tuple[str, ...]]()
        self._exemptions = Counter[tuple[str, ...]]({("create", "pod", ""): 0})

    def evaluated(self, review: Review, mode: str, level: Level, decision: str) -> None:
        version = str(level).partition(":")[2]
        version = version if version in _VERSIONS else "future"
        self._evaluations[decision, mode, level.name, version, *_request(review)] += 1

    def exempted(self, review: Review) -> None:
        self._exemptions[_request(review)] += 1

    def lines(self) -> Iterator[str]:
        for name, labels, counts in (
            ("pod_security_evaluations_total", _EVALUATION, self._evaluations),
            ("pod_security_exemptions_total", _REQUEST, self._exemptions),
        ):
            samples = [(dict(zip(labels, key, strict=True)), n) for key, n in counts.items()]
            yield from prometheus.family(name, "counter", samples)


def _request(review: Review) -> tuple[str, ...]:
    resource = "pod" if review.resource.plural == "pods" else "controller"
    return review.operation, resource, review.subresource
