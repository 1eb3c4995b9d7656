"""An Experiment as it is written, checked by its definition; and what it says, typed. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from importlib import resources
from typing import Any

from cluster.machinery import meta, quantity
from cluster.machinery.cel.clock import parse_duration
from cluster.machinery.customresources.documents import Documents
from cluster.machinery.meta import Object

SEEDS = 1 << 31
MOST_TIMES = 100_000


@dataclass(frozen=True)
class Target:
    """Components by kind, name or zone, or pods; `count` and `percent` choose among them."""

    kind: str = ""
    name: str = ""
    zone: str = ""
    leader: bool | None = None
    namespace: str = ""
    selector: str = ""
    count: int | None = None
    percent: int | None = None

    @property
    def of_pods(self) -> bool:
        return bool(self.namespace)

    @property
    def is_zone(self) -> bool:
        """Everything in it."""
        return bool(self.zone) and not self.kind and not self.of_pods


@dataclass(frozen=True)
class Fault:
    action: str
    target: Target
    after_s: float
    every_s: float
    """0: once."""
    for_s: float
    to: Target | None
    """For links: only those to what fits this."""
    one_way: bool
    settings: Mapping[str, Any]
    """Of the action, as `actors.injection` takes them."""
    shape: str = ""
    """Of a partition among the targets: see `partitions`."""

    @property
    def of_links(self) -> bool:
        return self.action in ("Partition", "Network")


@dataclass(frozen=True)
class Check:
    """One of `http`, `prometheus`, `command` and `python` is given."""

    name: str
    every_s: float
    timeout_s: float
    longest_outage_s: float
    http: Mapping[str, Any] | None = None
    prometheus: Mapping[str, Any] | None = None
    command: Sequence[str] = ()
    python: str = ""


@dataclass(frozen=True)
class Load:
    clients: int
    requests_per_s: float
    watchers: int
    pods: int
    writes_per_s: float
    """0: as many as there are among `requests_per_s`."""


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


def read(given: Object) -> Experiment:
    """Raises ValueError with everything that is wrong."""
    found = _documents().read(given)
    experiment = _experiment(meta.name(found), found["spec"])
    for number, fault in enumerate(experiment.faults):
        if _times(fault, experiment.duration_s) > MOST_TIMES:
            raise ValueError(f"spec.faults[{number}].every: it may come {MOST_TIMES} times at most")
    return experiment


@cache
def _documents() -> Documents:
    return Documents(resources.files(__package__).joinpath("definition.yaml").read_bytes())


def _experiment(name: str, spec: Object) -> Experiment:
    goals = spec["objectives"]
    return Experiment(
        name=name,
        description=spec.get("description", ""),
        duration_s=_seconds(spec["duration"]),
        seed=spec.get("seed"),
        load=_load(spec["load"]),
        faults=tuple(map(_fault, spec["faults"])),
        checks=tuple(map(_check, spec.get("checks") or ())),
        longest_outage_s=_perhaps(goals.get("longestOutage")),
        longest_write_outage_s=_perhaps(goals.get("longestWriteOutage")),
        longest_pod_start_s=_perhaps(goals.get("longestPodStart")),
        p99_latency_s=_perhaps(goals.get("p99Latency")),
        recovery_s=_seconds(goals["recovery"]),
        stop_after_outage_s=_perhaps(spec.get("stopAfterOutage")),
    )


def _load(found: Object) -> Load:
    counts = {name: found[name] for name in ("clients", "watchers", "pods")}
    writes_per_s = found.get("writesPerSecond", 0)
    return Load(requests_per_s=found["requestsPerSecond"], writes_per_s=writes_per_s, **counts)


def _fault(found: Object) -> Fault:
    target = found.get("target") or {}
    if "shape" in found and "count" not in target:
        target = {"percent": 100, **target}
    return Fault(
        action=found["action"],
        target=_target(target),
        after_s=_seconds(found["after"]),
        every_s=_seconds(found.get("every", "0s")),
        for_s=_seconds(found["for"]),
        to=_target(found["to"]) if "to" in found else None,
        one_way=found["oneWay"],
        settings=_settings(found),
        shape=found.get("shape", ""),
    )


def _target(found: Object) -> Target:
    pods = found.get("pods")
    chosen: Object = {name: found.get(name) for name in ("leader", "count", "percent")}
    if pods is not None:
        where = {"namespace": pods["namespace"], "zone": found.get("zone", "")}
        return Target(selector=pods.get("selector", ""), **where, **chosen)
    named = {name: found.get(name, "") for name in ("kind", "name", "zone")}
    return Target(**named, **chosen)


def _settings(found: Object) -> Mapping[str, Any]:
    match found["action"]:
        case "Partition":
            return {"cut": True}
        case "Network":
            return _network(found["network"])
        case "Disk":
            disk = found["disk"]
            state = {name: disk[name] for name in ("full", "failing", "torn")}
            flipped = disk["flippedBits"]
            return {"delay_s": _seconds(disk["delay"]), "flipped_bits": flipped, **state}
        case "Clock":
            clock = found["clock"]
            return {"ahead_s": _seconds(clock["ahead"]), "drift": clock["driftPercent"] / 100}
        case "CPU":
            return {"processes": found["processes"]}
        case "Memory":
            return {"bytes": quantity.value(found["memory"])}
        case "API":
            return _api(found["api"])
        case "DNS":
            return _dns(found["dns"])
    return {}


def _network(found: Object) -> Object:
    reorder = {"reorder": found["reorderPercent"] / 100} if "reorderPercent" in found else {}
    return reorder | {
        "delay_s": _seconds(found["delay"]),
        "jitter_s": _seconds(found["jitter"]),
        "loss": found["lossPercent"] / 100,
        "bytes_per_s": quantity.value(found.get("bandwidth", "0")),
    }


def _api(found: Object) -> Object:
    requests = dict(found["requests"])
    return {
        "effect": found["effect"],
        "requests": {"user_agent": requests.pop("userAgent"), **requests},
        "share": found["percent"] / 100,
        "code": found["code"],
        "retry_after_s": found["retryAfterSeconds"],
        "delay_s": _seconds(found["delay"]),
    }


def _dns(found: Object) -> Object:
    shared = {"effect": found["effect"], "names": found["names"]}
    return {**shared, "share": found["percent"] / 100, "delay_s": _seconds(found["delay"])}


def _check(found: Object) -> Check:
    return Check(
        name=found["name"],
        http=found.get("http"),
        prometheus=found.get("prometheus"),
        command=found.get("command", ()),
        python=found.get("python", ""),
        every_s=_seconds(found["every"]),
        timeout_s=_seconds(found["timeout"]),
        longest_outage_s=_seconds(found["longestOutage"]),
    )


def _perhaps(text: str | None) -> float | None:
    return None if text is None else _seconds(text)


def _seconds(text: str) -> float:
    return parse_duration(text).seconds


def moments(fault: Fault, duration_s: float) -> list[float]:
    """When the fault comes, in seconds from the beginning; never later than `duration_s`."""
    return [fault.after_s + number * fault.every_s for number in range(_times(fault, duration_s))]


def _times(fault: Fault, duration_s: float) -> int:
    if fault.after_s > duration_s:
        return 0
    return int((duration_s - fault.after_s) // fault.every_s) + 1 if fault.every_s else 1
