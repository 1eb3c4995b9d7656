"""Validates an Experiment against its schema, and converts it to typed values.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from importlib import resources
from typing import Any

from cluster.chaos import fault_settings
from cluster.chaos.fault_settings import seconds
from cluster.machinery import meta, selectors
from cluster.machinery.customresources.documents import Documents
from cluster.machinery.errors import BadRequest
from cluster.machinery.meta import Object

SEEDS = 1 << 31
MOST_TIMES = 100_000
INSTANT = frozenset({"DeletePod", "EvictPod", "KillContainer", "Restart"})
"""Actions that ignore `for`."""


@dataclass(frozen=True)
class PodSelector:
    namespaces: tuple[str, ...] = ("default",)
    """Empty for all namespaces."""
    of_load: bool = False
    """The pods of `spec.load.pods`, whose namespace is chosen when the run starts."""
    labels: str = ""
    fields: str = ""
    annotations: Mapping[str, str] = field(default_factory=dict)
    names: tuple[str, ...] = ()
    nodes: tuple[str, ...] = ()
    node_labels: str = ""
    phases: tuple[str, ...] = ("Running",)
    containers: tuple[str, ...] = ()
    first_container: bool = False


@dataclass(frozen=True)
class Target:
    """The target of a fault: pods, or components selected by kind, name or zone.

    `count` and `percent` limit how many of the matches are chosen.
    """

    kind: str = ""
    name: str = ""
    zone: str = ""
    leader: bool | None = None
    pods: PodSelector | None = None
    external: tuple[str, ...] = ()
    count: int | None = None
    percent: int | None = None
    rounding: str = "Up"

    @property
    def of_pods(self) -> bool:
        return self.pods is not None

    @property
    def is_zone(self) -> bool:
        """Whether the target is every component of a zone."""
        return bool(self.zone) and not self.kind and not self.of_pods


@dataclass(frozen=True)
class Fault:
    action: str
    target: Target
    after_s: float
    every_s: float
    """0 for a fault that is not repeated."""
    for_s: float
    to: Target | None
    """The other end of the links."""
    one_way: bool
    settings: Mapping[str, Any]
    shape: str = ""
    """The shape of a partition among the targets: see `partitions`."""
    name: str = ""
    place: str = ""
    """The fault's field path, for messages."""
    times: int | None = None
    group: str = ""

    @property
    def of_links(self) -> bool:
        return self.action in ("Partition", "Network")


@dataclass(frozen=True)
class Check:
    """A health check of an application.

    Exactly one of `http`, `prometheus`, `command` and `python` is set.
    """

    name: str
    every_s: float
    timeout_s: float
    longest_outage_s: float
    http: Mapping[str, Any] | None = None
    prometheus: Mapping[str, Any] | None = None
    command: Sequence[str] = ()
    python: str = ""
    failure_threshold: int = 1
    after_s: float = 0.0
    for_s: float | None = None
    stop_on_failure: bool = False
    directory: str | None = None
    """The directory of the experiment's file."""

    @property
    def runs_code(self) -> bool:
        return bool(self.command or self.python)


@dataclass(frozen=True)
class Load:
    clients: int
    requests_per_s: float
    watchers: int
    pods: int
    writes_per_s: float
    """0 if `requests_per_s` sets the rate."""


@dataclass(frozen=True)
class Experiment:
    name: str
    description: str
    duration_s: float
    seed: int | None
    load: Load
    faults: tuple[Fault, ...]
    checks: tuple[Check, ...]
    longest_outage_s: float | None
    longest_write_outage_s: float | None
    longest_pod_start_s: float | None
    p99_latency_s: float | None
    recovery_s: float
    stop_after_outage_s: float | None
    until_stopped: bool = False
    judged_namespaces: frozenset[str] | None = None
    """The namespaces whose workloads are checked, besides that of the load. None for all."""

    @property
    def namespaces(self) -> set[str]:
        """The namespaces that the faults' targets refer to."""
        ends = (end for fault in self.faults for end in (fault.target, fault.to) if end)
        selectors = (end.pods for end in ends if end.pods and not end.pods.of_load)
        return {name for selector in selectors for name in selector.namespaces}


def read(given: Object, directory: str | None = None) -> Experiment:
    """Validate an Experiment whose file is in `directory`. Raises ValueError with the problems."""
    found = _documents().read(given)
    spec = found["spec"]
    goals = spec["objectives"]
    experiment = Experiment(
        name=meta.name(found),
        description=spec.get("description", ""),
        duration_s=seconds(spec["duration"]),
        seed=spec.get("seed"),
        load=_load(spec["load"]),
        faults=tuple(_fault(each, f"spec.faults[{n}]") for n, each in enumerate(spec["faults"])),
        checks=tuple(_check(each, directory) for each in spec.get("checks") or ()),
        longest_outage_s=_optional(goals.get("longestOutage")),
        longest_write_outage_s=_optional(goals.get("longestWriteOutage")),
        longest_pod_start_s=_optional(goals.get("longestPodStart")),
        p99_latency_s=_optional(goals.get("p99Latency")),
        recovery_s=seconds(goals["recovery"]),
        stop_after_outage_s=_optional(spec.get("stopAfterOutage")),
        until_stopped=spec["untilStopped"],
    )
    for fault in experiment.faults:
        if _times(fault, experiment.duration_s) > MOST_TIMES:
            raise ValueError(f"{fault.place}.every: a fault may start at most {MOST_TIMES} times")
    selectors = [fault.target.pods for fault in experiment.faults]
    if selectors and all(pods and pods.namespaces for pods in selectors):
        # Faults in some pods cannot be blamed for what happens in other users' namespaces.
        return replace(experiment, judged_namespaces=frozenset(experiment.namespaces))
    return experiment


def not_simulated(experiment: Experiment) -> list[str]:
    """Return the paths of the checks and objectives that a simulation cannot evaluate."""
    given = {
        "spec.checks": experiment.checks or None,
        "spec.objectives.longestOutage": experiment.longest_outage_s,
        "spec.objectives.longestWriteOutage": experiment.longest_write_outage_s,
        "spec.objectives.longestPodStart": experiment.longest_pod_start_s,
        "spec.objectives.p99Latency": experiment.p99_latency_s,
    }
    return [place for place, value in given.items() if value is not None]


def definition() -> bytes:
    """Return the CustomResourceDefinition of Experiments, as YAML."""
    return resources.files(__package__).joinpath("definition.yaml").read_bytes()


@cache
def _documents() -> Documents:
    return Documents(definition())


def _load(found: Object) -> Load:
    counts = {name: found[name] for name in ("clients", "watchers", "pods")}
    writes_per_s = found.get("writesPerSecond", 0)
    return Load(requests_per_s=found["requestsPerSecond"], writes_per_s=writes_per_s, **counts)


def _fault(found: Object, place: str) -> Fault:
    target = found.get("target") or {}
    if "shape" in found and "count" not in target:
        target = {"percent": 100, **target}
    if (to := found.get("to")) is not None and "count" not in to:
        to = {"percent": 100, **to}
    try:
        return Fault(
            action=found["action"],
            target=_target(target, "target"),
            after_s=seconds(found["after"]),
            every_s=seconds(found.get("every", "0s")),
            for_s=0.0 if found["action"] in INSTANT else seconds(found["for"]),
            to=None if to is None else _target(to, "to"),
            one_way=found["oneWay"],
            settings=fault_settings.settings(found, of_pods="pods" in target),
            shape=found.get("shape", ""),
            name=found.get("name", ""),
            place=place,
            times=found.get("times"),
            group=found.get("group", ""),
        )
    except ValueError as error:
        raise ValueError(f"{place}.{error}") from None


def _target(found: Object, place: str) -> Target:
    return Target(
        pods=_pods(found["pods"], f"{place}.pods") if "pods" in found else None,
        external=tuple(found.get("external", ())),
        rounding=found.get("rounding", "Up"),
        **{name: found.get(name, "") for name in ("kind", "name", "zone")},
        leader=found.get("leader"),
        count=found.get("count"),
        percent=found.get("percent"),
    )


def _pods(found: Object, place: str) -> PodSelector:
    for name in ("selector", "nodeSelector"):
        try:
            selectors.parse_labels(found.get(name, ""))
        except BadRequest as error:
            raise ValueError(f"{place}.{name}: {error}") from None
    namespaces = () if found.get("allNamespaces") else found.get("namespaces", [found["namespace"]])
    return PodSelector(
        namespaces=tuple(namespaces),
        of_load=found.get("load", False),
        first_container=found.get("firstContainer", False),
        labels=found.get("selector", ""),
        fields=found.get("fieldSelector", ""),
        annotations=found.get("annotations", {}),
        node_labels=found.get("nodeSelector", ""),
        **{name: tuple(found.get(name, ())) for name in ("names", "nodes", "phases", "containers")},
    )


def _check(found: Object, directory: str | None) -> Check:
    return Check(
        name=found["name"],
        http=found.get("http"),
        prometheus=found.get("prometheus"),
        command=found.get("command", ()),
        python=found.get("python", ""),
        every_s=seconds(found["every"]),
        timeout_s=seconds(found["timeout"]),
        longest_outage_s=seconds(found["longestOutage"]),
        failure_threshold=found["failureThreshold"],
        after_s=seconds(found["after"]),
        for_s=_optional(found.get("for")),
        stop_on_failure=found["stopOnFailure"],
        directory=directory,
    )


def _optional(text: str | None) -> float | None:
    return None if text is None else seconds(text)


def moments(fault: Fault, duration_s: float) -> list[float]:
    """Return the fault's start times, in seconds from the start of the run."""
    return [fault.after_s + number * fault.every_s for number in range(_times(fault, duration_s))]


def _times(fault: Fault, duration_s: float) -> int:
    if fault.after_s > duration_s:
        return 0
    possible = int((duration_s - fault.after_s) // fault.every_s) + 1 if fault.every_s else 1
    return min(possible, fault.times or possible)
