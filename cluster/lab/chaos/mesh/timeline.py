"""Schedules the faults and checks of Chaos Mesh objects on one timeline.

Times are in seconds from the start of the run. Each step starts at `start_s` and is cut short at
`limit_s`, which may be infinite. The method that adds a step returns the time at which it ends.
This module does no I/O.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, replace

from cluster.lab.chaos.mesh import values
from cluster.lab.chaos.mesh.activations import Activations
from cluster.lab.chaos.mesh.definitions import CHAOS, FIELDS
from cluster.lab.chaos.mesh.faults import Chaos, is_one_shot
from cluster.lab.chaos.mesh.values import reject
from cluster.machinery.meta import Object

STEPS_MAX, DEPTH_MAX = 5000, 30


@dataclass(frozen=True)
class Step:
    kind: str
    spec: Object
    name: str
    at: str = "spec"
    """The field path of `spec`."""
    aborts: bool = False
    """For a StatusCheck: whether its failure ends the run."""


@dataclass(frozen=True)
class Start:
    """One occurrence of a fault."""

    fault: Object
    after_s: float
    for_s: float


def embedded(parent: Step, kind: str) -> Step:
    """Extract the nested spec of the given kind from a Schedule or a Workflow template.

    Raises ValueError if that spec is missing, or if a spec of another kind is present.
    """
    field = FIELDS.get(kind, "")
    if field and field not in parent.spec:
        reject(f"{parent.at}.{field}", f"is required for the type {kind}")
    for other in FIELDS.values():
        if other != field and isinstance(parent.spec.get(other), dict):
            reject(f"{parent.at}.{other}", f"does not belong to the type {kind}")
    return Step(kind, parent.spec.get(field, {}), parent.name, f"{parent.at}.{field}")


class Timeline:
    """The scheduled faults and checks of one object. A step with no end lasts for `open_s`."""

    def __init__(self, namespace: str, now_s: float, open_s: float) -> None:
        self._namespace, self._now_s, self._open_s = namespace, now_s, open_s
        self._steps = 0
        self._faults: dict[str, list[Object]] = {}
        self.starts: list[Start] = []
        self.checks: list[Object] = []
        self.warnings: dict[str, None] = {}

    def add(self, step: Step, start_s: float, limit_s: float) -> float:
        """Schedule a step at `start_s`, and return the time at which it ends. Raises ValueError."""
        self._count(step)
        if step.kind in CHAOS:
            return self._chaos(step, start_s, limit_s)
        if step.kind == "StatusCheck":
            return self._check(step, start_s, limit_s)
        if step.kind == "Schedule":
            return self._schedule(step, start_s, limit_s)
        return self._workflow(step, start_s, limit_s)

    def _count(self, step: Step) -> None:
        self._steps += 1
        if max(self._steps, len(self.starts)) > STEPS_MAX:
            reject(step.at, f"expands to more than {STEPS_MAX} steps; shorten or split it")

    def _warn(self, text: str) -> None:
        self.warnings[text] = None

    def _end(self, start_s: float, length_s: float | None, limit_s: float) -> float:
        if length_s is not None:
            return min(start_s + length_s, limit_s)
        return start_s + self._open_s if math.isinf(limit_s) else limit_s

    def _chaos(self, step: Step, start_s: float, limit_s: float) -> float:
        if step.at not in self._faults:
            faults = Chaos(step.kind, step.spec, self._namespace, step.at, self._warn).faults()
            labels = {"name": step.name} | ({"group": step.name} if len(faults) > 1 else {})
            self._faults[step.at] = [fault | labels for fault in faults]
        length_s = values.period(step.spec.get("duration"), f"{step.at}.duration")
        end_s = self._end(start_s, 0.0 if is_one_shot(step.kind, step.spec) else length_s, limit_s)
        for fault in self._faults[step.at]:
            for_s = min(end_s - start_s, fault.get("for") or math.inf)
            self.starts.append(Start(fault, start_s, for_s))
        return end_s

    def _check(self, step: Step, start_s: float, limit_s: float) -> float:
        spec, threshold = step.spec, step.spec["failureThreshold"]
        length_s = values.period(spec.get("duration"), f"{step.at}.duration")
        every_s = max(spec["intervalSeconds"], spec["timeoutSeconds"])
        is_synchronous = spec["mode"] == "Synchronous"
        if is_synchronous:  # The window has room for the probes that decide either way.
            decided_s = (threshold + spec["successThreshold"] - 2) * every_s + 1
            length_s = min(decided_s, length_s or decided_s)
        end_s = self._end(start_s, length_s, limit_s)
        window = {"after": values.duration(start_s)}
        if length_s is not None or not math.isinf(limit_s):
            window["for"] = values.duration(end_s - start_s)
            if (probes := math.ceil((end_s - start_s) / every_s)) < threshold:
                threshold = probes
                self._warn(
                    f"{step.at}.failureThreshold is lowered to {probes}, the number of probes"
                )
        if "recordsHistoryLimit" in spec:
            self._warn(f"{step.at}.recordsHistoryLimit has no effect; the report shows the probes")
        self.checks.append(window | {
            "name": step.name, "http": _request(spec["http"], f"{step.at}.http"),
            "every": f"{spec['intervalSeconds']}s", "timeout": f"{spec['timeoutSeconds']}s",
            "failureThreshold": threshold, "stopOnFailure": step.aborts,
        })  # fmt: skip
        return end_s

    def _schedule(self, step: Step, start_s: float, limit_s: float) -> float:
        times = Activations(step.spec["schedule"], f"{step.at}.schedule")
        child, end_s = embedded(step, step.spec["type"]), self._end(start_s, None, limit_s)
        # The run of a Schedule object begins with its first activation, instead of waiting for it.
        zero_s = times.after(self._now_s) if step.at == "spec" else self._now_s
        due_s = 0.0 if step.at == "spec" else round(times.after(zero_s + start_s) - zero_s, 3)
        if due_s >= end_s:
            self._validate(child)
            self._warn(f"{step.name} has no activation before its end")
        while due_s < end_s:
            busy_s = self.add(child, due_s, end_s)
            due_s = round(times.after(zero_s + due_s) - zero_s, 3)
            if step.spec["concurrencyPolicy"] == "Forbid":
                due_s = max(due_s, busy_s)  # A missed activation starts as soon as it may.
        return end_s

    def _validate(self, step: Step) -> None:
        """Validate a step that is skipped, so that its errors are still reported."""
        if step.kind in CHAOS:
            Chaos(step.kind, step.spec, self._namespace, step.at, self._warn).faults()

    def _workflow(self, step: Step, start_s: float, limit_s: float) -> float:
        templates = {
            each["name"]: Step(
                each["templateType"], each, each["name"], f"{step.at}.templates[{n}]"
            )
            for n, each in enumerate(step.spec["templates"])
        }
        for name, count in Counter(each["name"] for each in step.spec["templates"]).items():
            if count > 1:
                reject(f"{templates[name].at}.name", f"another template is named {name!r}")
        for template in templates.values():
            _verify(template, templates)
        if step.spec["entry"] not in templates:
            reject(f"{step.at}.entry", f"no template is named {step.spec['entry']!r}")
        return self._template(templates, (step.spec["entry"],), start_s, limit_s)

    def _template(
        self, templates: Mapping[str, Step], path: tuple[str, ...], start_s: float, limit_s: float
    ) -> float:
        template = templates[path[-1]]
        self._count(template)
        if path[-1] in path[:-1] or len(path) > DEPTH_MAX:
            cause = "form a cycle" if path[-1] in path[:-1] else "are nested too deeply"
            reject(template.at, f"the templates {cause}: {' > '.join(path)}")
        step = embedded(template, template.kind)
        if limit_s - start_s < 0.001:
            self._validate(step)
            self._warn(f"{template.name} is skipped, because it would start after the deadline")
            return start_s
        deadline_s = values.period(template.spec.get("deadline"), f"{template.at}.deadline")
        limit_s = min(limit_s, start_s + (deadline_s or math.inf))
        if template.kind in ("Serial", "Parallel"):
            end_s = start_s
            for child in template.spec["children"]:
                from_s = end_s if template.kind == "Serial" else start_s
                end_s = max(end_s, self._template(templates, (*path, child), from_s, limit_s))
            return end_s
        if template.kind == "Suspend":
            return limit_s
        aborts = template.spec.get("abortWithStatusCheck", False)
        end_s = self.add(replace(step, aborts=aborts), start_s, limit_s)
        return limit_s if deadline_s and template.kind in CHAOS else end_s


def _verify(template: Step, templates: Mapping[str, Step]) -> None:
    spec, at = template.spec, template.at
    if bool(spec.get("children")) != (template.kind in ("Serial", "Parallel")):
        reject(f"{at}.children", "Serial and Parallel need children, and other types take none")
    for child in spec.get("children", ()):
        if child not in templates:
            reject(f"{at}.children", f"no template is named {child!r}")
    if template.kind == "Suspend" and not spec.get("deadline"):
        reject(f"{at}.deadline", "is required for the type Suspend")
    if spec.get("abortWithStatusCheck") and template.kind != "StatusCheck":
        reject(f"{at}.abortWithStatusCheck", "belongs to the type StatusCheck")


def _request(http: Object, at: str) -> Object:
    lowest, _, highest = http["criteria"]["statusCode"].partition("-")
    if lowest > (highest or lowest):
        reject(f"{at}.criteria.statusCode", "the range is empty")
    found = {"url": http["url"], "method": http["method"], "status": int(lowest)}
    found["maxStatus"] = int(highest or lowest)
    found["headers"] = {name: ", ".join(each) for name, each in http.get("headers", {}).items()}
    return found | ({"body": http["body"]} if http.get("body") else {})
