"""Translates Chaos Mesh objects to one Experiment. This module does no I/O."""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

from cluster.lab.chaos.mesh import definitions, values
from cluster.lab.chaos.mesh.timeline import Start, Step, Timeline
from cluster.lab.chaos.spec import experiment as experiments
from cluster.machinery import meta
from cluster.machinery.config_files import FieldError
from cluster.machinery.meta import Object

PAUSE = "experiment.chaos-mesh.org/pause"
DEFAULT_S = 60.0
"""The length of a Schedule, and of a chaos without a duration, in `raykube chaos run`."""


@dataclass(frozen=True)
class Translation:
    experiment: experiments.Experiment
    warnings: list[str]
    """The fields and steps that have no effect."""
    document: Object
    """The Experiment as an object."""


class ObjectError(FieldError):
    """An error in the object with the index `number`."""

    def __init__(self, number: int, field: str, message: str) -> None:
        super().__init__(field, message)
        self.number = number


def is_mesh(document: Any) -> bool:
    version = document.get("apiVersion") if isinstance(document, dict) else None
    return str(version).partition("/")[0] == definitions.GROUP


def is_paused(obj: Object) -> bool:
    return (obj.get("metadata", {}).get("annotations") or {}).get(PAUSE) == "true"


def translate(
    objects: Sequence[Any], now_s: float, duration_s: float | None = None, limit_s: float = math.inf
) -> Translation:
    """Return an Experiment in which all objects start together. Raises ValueError.

    `duration_s` overrides the objects' durations, and cuts Workflows short. `limit_s` only shortens
    them. Without either, a step with no end lasts for DEFAULT_S. `now_s` is the current Unix time,
    for cron schedules.
    """
    faults: list[Object] = []
    checks, warnings, titles, end_s = [], [], [], 0.0
    for number, given in enumerate(objects):
        title = _title(given, number)
        try:
            obj = _validated(given)
            timeline = Timeline(meta.namespace(obj) or "default", now_s, DEFAULT_S)
            spec = obj["spec"] | ({"duration": ""} if duration_s else {})
            step = Step(obj["kind"], spec, _name(obj), aborts=len(objects) == 1)
            until_s = timeline.add(step, 0.0, duration_s or limit_s)
        except ValueError as error:
            raise ObjectError(number, getattr(error, "field", ""), f"{title}: {error}") from None
        if is_paused(obj):
            warnings.append(f"{title} is skipped, because it has the annotation {PAUSE}")
            continue
        faults += _folded(timeline.starts)
        checks += timeline.checks
        warnings += [f"{title}: {text}" for text in timeline.warnings]
        titles.append(title)
        if obj["kind"] != "StatusCheck" or "for" in timeline.checks[0]:
            end_s = max(end_s, until_s, duration_s or 0.0, 1.0)
    if not faults and not checks:
        raise ValueError("; ".join(["there is no fault or check to run", *warnings]))
    spec = {
        "description": f"Chaos Mesh: {', '.join(titles)}", "load": {"clients": 0},
        "duration": values.duration(end_s or DEFAULT_S), "faults": faults, "checks": checks,
    }  # fmt: skip
    head = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "Experiment"}
    document = head | {"metadata": {"name": _name(objects[0])}, "spec": spec}
    return Translation(_experiment(document), warnings, document)


def _name(obj: Object) -> str:
    metadata = obj.get("metadata")
    given = isinstance(metadata, dict) and (metadata.get("name") or metadata.get("generateName"))
    return str(given or "unnamed")


def _title(given: Any, number: int) -> str:
    has_kind = isinstance(given, dict) and given.get("kind")
    return f"{given['kind']} {_name(given)}" if has_kind else f"document {number + 1}"


def _validated(given: Any) -> Object:
    if not is_mesh(given):
        advice = "create other objects with `kubectl apply`, and remove them from this file"
        raise FieldError("apiVersion", f"expected apiVersion {definitions.API_VERSION}; {advice}")
    return definitions.validated({"metadata": {}} | given)


def _folded(starts: Sequence[Start]) -> Iterator[Object]:
    """Yield Experiment faults, merging evenly spaced occurrences into one repeating fault."""
    series: list[list[Start]] = []
    latest: dict[tuple[int, float], list[Start]] = {}
    for start in sorted(starts, key=lambda each: each.after_s):
        key = id(start.fault), round(start.for_s, 3)
        if key not in latest or not _continues(latest[key], start):
            series.append([])
            latest[key] = series[-1]
        latest[key].append(start)
    for first, *others in series:
        times: Object = {
            "after": values.duration(first.after_s),
            "for": values.duration(first.for_s),
        }
        if others:
            times["every"] = values.duration(others[0].after_s - first.after_s)
            times["times"] = len(others) + 1
        yield first.fault | times


def _continues(series: list[Start], start: Start) -> bool:
    gap_s = start.after_s - series[-1].after_s
    expected_s = series[1].after_s - series[0].after_s if series[1:] else gap_s
    return gap_s > 0 and math.isclose(gap_s, expected_s, abs_tol=1e-4)


def _experiment(document: Object) -> experiments.Experiment:
    """Validate the Experiment, and name its faults and checks after their objects or templates."""
    spec = document["spec"]
    names = {part: _unique([each["name"] for each in spec[part]]) for part in ("faults", "checks")}
    try:
        found = experiments.read(document)
    except ValueError as error:
        text = re.sub(
            r"spec\.(faults|checks)\[(\d+)\]", lambda m: names[m[1]][int(m[2])], str(error)
        )
        raise ValueError(f"the translated Experiment is invalid: {text}") from None
    faults = (replace(f, place=n) for f, n in zip(found.faults, names["faults"], strict=True))
    checks = (replace(c, name=n) for c, n in zip(found.checks, names["checks"], strict=True))
    return replace(found, faults=tuple(faults), checks=tuple(checks))


def _unique(names: list[str]) -> list[str]:
    seen, found = Counter[str](), []
    for name in names:
        seen[name] += 1
        found.append(name if seen[name] == 1 else f"{name} #{seen[name]}")
    return found
