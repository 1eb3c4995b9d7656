"""Names what was saturated in a step that missed an objective. This module does no I/O."""

from __future__ import annotations

from collections.abc import Sequence
from operator import itemgetter

from cluster.lab.results.health import Aspect, Problem
from cluster.lab.results.records import (
    ComponentUsage,
    Objective,
    SubjectUsage,
    Usage,
)
from cluster.lab.stress.latencies import APPLICATION, OPERATOR, RAYKUBE
from cluster.lab.stress.records import (
    Bottleneck,
)
from cluster.lab.stress.usage_records import SATURATED

SUBJECT, COMPONENT, HOST = "subject", "component", "host"
GENERATOR, CAPACITY, UNKNOWN = "generator", "capacity", "unknown"
SLOW_WRITE_S = 1.0
"""An operator is not blamed while the API misses this objective of Kubernetes."""
IDLE_CORES = 0.15
"""A program that uses less CPU time than this, although more is available, is waiting."""


def finding(kind: str, name: str, evidence: str) -> Bottleneck:
    return {"kind": kind, "name": name, "evidence": evidence}


def of_health(problems: Sequence[Problem]) -> Bottleneck | None:
    """Explain missed objectives by a problem that limits a program before any CPU does."""
    for problem in problems:
        if problem.aspect is Aspect.PENDING:
            return finding(CAPACITY, "the capacity of the nodes", problem.text)
        if problem.aspect in (Aspect.RESTARTS, Aspect.REFUSALS):
            return finding(SUBJECT, problem.subject, problem.text)
    return None


def find(
    missed: Sequence[Objective], usage: Usage, api_wait: float, write_p99_s: float = 0.0
) -> Bottleneck:
    """Explain the `missed` objectives. Nothing is blamed without a measurement of it.

    `api_wait` estimates the share of the time for which the operator waited for API responses.
    """
    is_late = not all(row.get("errors") for row in missed)  # Quick errors show no queue.
    subjects = {row["subject"] for row in missed}
    if is_api_stalled := OPERATOR in subjects and write_p99_s > SLOW_WRITE_S:
        subjects.add(RAYKUBE)
    owners = {row["of"] if row["subject"] == APPLICATION else row["subject"] for row in missed}
    names = sorted(f"the {o}" if o == OPERATOR else f"application {o}" for o in owners - {RAYKUBE})
    name, own = " and ".join(names), [each for each in usage["subjects"] if each["of"] in owners]
    for each in own:
        if each["limitCores"] and each["cores"] >= SATURATED * each["limitCores"]:
            return finding(SUBJECT, name, f"{_used(each)}, and its limit is {each['limitCores']:g}")
    # Of the components, only nodes are on the path of an application's requests.
    on_path = [c for c in usage["components"] if subjects != {APPLICATION} or c["kind"] == "node"]
    if on_path and (component := max(on_path, key=itemgetter("cores")))["cores"] >= SATURATED:
        return finding(COMPONENT, component["name"], f"{_used(component)}, and has one event loop")
    host = max(usage["hosts"], key=itemgetter("busyPercent"), default=None)
    busiest = max(own, key=itemgetter("cores"), default=None)
    is_api_slow = RAYKUBE in subjects or (OPERATOR in subjects and api_wait >= SATURATED)
    evidence = [_used(busiest)] if busiest else [f"the CPU usage of {name} is unknown"] * bool(name)
    evidence += [f"the p99 latency of API writes was {write_p99_s:g} s"] * is_api_stalled
    if host:
        evidence.append(f"host {host['name']} was {host['busyPercent']} % busy")
    if host and host["busyPercent"] >= 100 * SATURATED:
        if is_api_slow or sum(each["cores"] for each in own) >= IDLE_CORES:
            return finding(HOST, f"host {host['name']}", "; ".join(evidence))
        return finding(UNKNOWN, f"{name} or the host", "; ".join(evidence))
    if RAYKUBE in subjects:
        evidence.append("no saturated CPU was seen; check the disks, the nodes and quotas")
    elif is_api_slow:
        evidence.append("the operator mostly waits for API responses, so more workers may help")
        return finding(SUBJECT, name, "; ".join(evidence))
    elif busiest and busiest["cores"] >= SATURATED:
        return finding(SUBJECT, name, "; ".join(evidence))
    elif busiest and host and is_late and busiest["cores"] < IDLE_CORES:
        evidence[0] += " with work queued, so it waits for a rate limit, a lock or a dependency"
        return finding(SUBJECT, name, "; ".join(evidence))
    return finding(UNKNOWN, "unknown", "; ".join(evidence))


def _used(consumer: SubjectUsage | ComponentUsage) -> str:
    return f"{consumer['name']} used {consumer['cores']:.2f} CPUs"
