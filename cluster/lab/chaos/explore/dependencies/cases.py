"""Pairs each dependency with each fault, and writes the experiments. This module does no I/O."""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from cluster.lab.chaos.explore.dependencies import urls as url_choice
from cluster.lab.chaos.explore.dependencies.connections import Connection
from cluster.lab.chaos.explore.dependencies.urls import Url
from cluster.lab.chaos.explore.dependencies.workloads import Workload, dns_label
from cluster.lab.chaos.spec.experiment import Experiment
from cluster.machinery import meta
from cluster.machinery.meta import Object

USERS = "users"
BEFORE_S, HOLD_MIN_S, HOLD_MAX_S, RECOVERY_S = 2, 8, 150, 30
_SERVICE_NAMESPACE = re.compile(r"[a-z0-9]\.([a-z0-9-]+)\.svc(?![a-z0-9-])")
_BUILT_IN_NAMESPACES = {"default", "kube-node-lease", "kube-public", "kube-system"}


@dataclass(frozen=True)
class Fault:
    description: str
    action: str
    is_instant: bool = False
    restarts: bool = False
    cuts_links: bool = False
    """Whether the fault acts on the links to the other pods, which users do not use."""
    settings: Object = field(default_factory=dict)


FAULTS: Mapping[str, Fault] = {
    "crash": Fault("is killed", "KillContainer", is_instant=True, restarts=True),
    "down": Fault("is killed and kept down", "FailPod", restarts=True),
    "hang": Fault("is frozen", "Pause"),
    "partition": Fault("is cut off from the other pods", "Partition", cuts_links=True),
    "latency": Fault(
        "has 200 ms of delay to and from the other pods",
        "Network",
        cuts_links=True,
        settings={"network": {"delay": "200ms"}},
    ),
}


@dataclass(frozen=True)
class Dependency:
    workload: Workload
    clients: Sequence[str]
    """The workloads that connect to it."""
    serves_users: bool
    pod: str
    """The pod that gets the faults, or "" for any."""

    @property
    def used_by(self) -> list[str]:
        return [USERS, *self.clients] if self.serves_users else [*self.clients]


@dataclass(frozen=True)
class Case:
    dependency: Dependency
    fault: str

    @property
    def name(self) -> str:
        return dns_label(f"{self.dependency.workload.name}-{self.fault}")

    def __str__(self) -> str:
        workload = self.dependency.workload
        subject = f"a pod of {workload.name}" if len(workload.pods) > 1 else workload.name
        fault = FAULTS[self.fault]
        stays_down = fault.restarts and not workload.restarts
        remark = " and has no restart policy" if stays_down else ""
        return f"{subject} {fault.description}{remark}"


@dataclass(frozen=True)
class Survey:
    """The observations of the application before any fault."""

    workloads: Sequence[Workload]
    connections: Collection[Connection]
    urls: Sequence[Url]
    startup_s: float

    @property
    def entrances(self) -> list[Workload]:
        """The workloads that are checked during a fault: by URL, or else by their own probes."""
        names = {name for url in self.urls for name in url.workloads}
        if not self.urls:
            probed = [each.name for each in self.workloads if each.readiness_probes]
            names = url_choice.outermost(probed, self.connections)
        return [each for each in self.workloads if each.name in names]

    def dependencies(self) -> Iterator[Dependency]:
        entrances = [each.name for each in self.entrances]
        for workload in sorted(self.workloads, key=lambda w: (w.name in entrances, w.name)):
            inbound = [each for each in self.connections if each.server == workload.name]
            clients = sorted({each.client for each in inbound})
            if clients or workload.name in entrances:
                # Clients may all use one member, such as a database's primary.
                used = sorted(each.pod for each in inbound if each.pod)
                is_named = used and workload.has_stable_names and len(workload.pods) > 1
                pod = max(used, key=used.count) if is_named else ""
                yield Dependency(workload, clients, workload.name in entrances, pod)

    def left_out(self) -> Iterator[tuple[str, str]]:
        """Yield each workload and external server that gets no fault, and the reason."""
        tested = {each.workload.name for each in self.dependencies()}
        for name in sorted({each.name for each in self.workloads} - tested):
            if any(each.client == name for each in self.connections):
                yield name, "it only opened connections; target it in a saved file, and replay that"
            else:
                yield name, "no connection to it was observed; add a --url that uses it"
        for each in sorted(c for c in self.connections if c.is_external):
            yield f"{each.server}:{each.port}", "it is outside the application"


def why_pointless(case: Case) -> str:
    """Return why a case could show nothing new, or ""."""
    dependency, fault = case.dependency, FAULTS[case.fault]
    if fault.cuts_links and not dependency.clients:
        return "no other pod connects to it"
    if fault.is_instant:
        return ""
    if not dependency.clients and len(dependency.workload.pods) == 1:
        return "users reach its only pod directly, so the outage would last as long as the fault"
    if fault.restarts and not dependency.workload.restarts:
        return "it has no restart policy, so a crash already keeps it down"
    return ""


def experiment(
    survey: Survey, case: Case | None, outage_max_s: float, stable_s: float, seed: int
) -> Object:
    """Return the experiment of a case, or without a case the baseline."""
    spec: Object = {"description": "The checks without any fault.", "seed": seed}
    duration_s, faults = BEFORE_S, []
    if case:
        spec["description"] = f"What happens when {case}."
        fault = FAULTS[case.fault]
        # The checks must also have the time to notice an instant fault.
        hold_s = _hold_s(survey, outage_max_s)
        faults.append(_fault(survey, case, hold_s))
        duration_s += math.ceil(outage_max_s) + 1 if fault.is_instant else hold_s
        if fault.restarts:  # A run stops waiting for a failed check 30 s after its duration.
            duration_s += max(0, math.ceil(survey.startup_s) - RECOVERY_S // 2)
    spec |= {
        "duration": f"{duration_s}s",
        "load": {"clients": 0},
        "objectives": {
            "recovery": f"{RECOVERY_S + _probe_delay_s(survey)}s",
            "stableFor": f"{stable_s:g}s",
        },
        "checks": [*_checks(survey, outage_max_s)],
        "faults": faults,
    }
    head = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "Experiment"}
    return head | {"metadata": {"name": case.name if case else "baseline"}, "spec": spec}


def application_namespaces(saved: Experiment) -> set[str]:
    """Return the namespaces in which a saved experiment expects the application."""
    names = set(saved.namespaces)
    for check in saved.checks:
        for text in (check.http["url"],) if check.http else check.command:
            names.update(_SERVICE_NAMESPACE.findall(text))
    # A trial creates its namespaces, so the application cannot be in one that always exists.
    return names - _BUILT_IN_NAMESPACES


def _probe_delay_s(survey: Survey) -> int:
    """Return how long the probes may take to report that a restarted container is healthy."""
    probes = (probe for each in survey.workloads for probe in each.readiness_probes)
    delays_s = (p.get("initialDelaySeconds", 0) + p.get("periodSeconds", 10) for p in probes)
    return int(max(delays_s, default=0))


def _hold_s(survey: Survey, outage_max_s: float) -> int:
    """Return a duration after which a check has failed, if the fault breaks the application."""
    unnoticed_s = 0
    if not survey.urls:
        for probe in (probe for each in survey.entrances for probe in each.readiness_probes):
            attempt_s = max(probe.get("periodSeconds", 10), probe.get("timeoutSeconds", 1))
            unnoticed_s = max(unnoticed_s, attempt_s * (probe.get("failureThreshold", 3) + 1))
    return min(unnoticed_s, HOLD_MAX_S) + max(HOLD_MIN_S, math.ceil(2 * outage_max_s) + 2)


def _fault(survey: Survey, case: Case, hold_s: int) -> Object:
    dependency, kind = case.dependency, FAULTS[case.fault]
    pods: Object = {"namespace": dependency.workload.namespace}
    if dependency.pod:
        pods["names"] = [dependency.pod]
    else:
        pods["selector"] = dependency.workload.selector
    fault = {"action": kind.action, "target": {"pods": pods}, **kind.settings}
    if kind.cuts_links:
        namespaces = sorted({each.namespace for each in survey.workloads})
        fault["to"] = {"pods": {"namespaces": namespaces}}
    fault["after"] = f"{BEFORE_S}s"
    return fault if kind.is_instant else fault | {"for": f"{hold_s}s"}


def _checks(survey: Survey, outage_max_s: float) -> Iterator[Object]:
    limit = f"{outage_max_s:g}s"
    for url in survey.urls:
        # A redirect may name a host outside the application, so none is followed.
        request: Object = {"url": url.in_cluster, "headers": {"Host": url.host}}
        request |= {"status": 200, "maxStatus": 399, "followRedirects": False}
        # Behind a balancer, the next request may succeed, so one timeout must exceed the limit.
        timing = {"every": "250ms", "timeout": f"{outage_max_s + 1:g}s", "longestOutage": limit}
        yield {"name": str(url), "http": request, **timing}
    watched = [] if survey.urls else [each.name for each in survey.entrances]
    for workload in survey.workloads:
        service = workload.readiness_service
        address = f"$({meta.name(service)}.{workload.namespace}.svc)"
        # The check fails while the name has no address, which is while no pod is ready.
        check = {"name": f"{workload.name} is ready", "command": ["test", "-n", address]}
        if workload.name in watched:
            yield check | {"every": "500ms", "longestOutage": limit}
        else:
            yield check | {"atEnd": True}
