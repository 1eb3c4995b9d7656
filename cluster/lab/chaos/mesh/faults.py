"""Translates the spec of each Chaos Mesh chaos kind to Experiment faults, without start times.

This module does no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass

from cluster.lab.chaos.mesh import pods, values
from cluster.lab.chaos.mesh.values import reject
from cluster.machinery.meta import Object

_DIRECTIONS = {"to": "Out", "from": "In", "both": "Both"}
_NETEM = ("delay", "loss", "duplicate", "corrupt", "rate")
_IO_EFFECTS = {"latency": "delay", "fault": "errno", "attrOverride": "attr", "mistake": "mistake"}
_WITH_PORT = re.compile(r"(?:\[(.+)\]|([^:]+)):([0-9]{1,5})")


def is_one_shot(kind: str, spec: Object) -> bool:
    return kind == "PodChaos" and spec.get("action") != "pod-failure"


@dataclass(frozen=True)
class Chaos:
    """The validated spec of a chaos object. `at` is its field path, for error messages."""

    kind: str
    spec: Object
    namespace: str
    at: str
    warn: pods.Warn

    def faults(self) -> list[Object]:
        """Translate the spec to Experiment faults that share one target. Raises ValueError.

        If a fault has a `for` field, it is an upper limit on the fault's duration.
        """
        translate = {
            "PodChaos": self._pod, "NetworkChaos": self._network, "StressChaos": self._stress,
            "IOChaos": self._io, "TimeChaos": self._time, "DNSChaos": self._dns,
            "HTTPChaos": self._http,
        }[self.kind]  # fmt: skip
        target = pods.target(self.spec, self.namespace, self.at, self.warn)
        found = translate()
        if found[0]["action"] in ("KillContainer", "CPU", "Memory", "IO", "Clock"):
            names = self.spec.get("containerNames")
            target["pods"] |= {"containers": names} if names else {"firstContainer": True}
        return [fault | {"target": target} for fault in found]

    def _unused(self, fields: Iterable[str]) -> None:
        for field in filter(self.spec.get, fields):
            self.warn(f"{self.at}.{field} has no effect with the action {self.spec['action']}")

    def _required(self, field: str) -> None:
        if not self.spec.get(field):
            reject(f"{self.at}.{field}", f"is required for the action {self.spec['action']}")

    def _pod(self) -> list[Object]:
        if self.spec["action"] == "pod-kill":
            self._unused(["containerNames"])
            return [{"action": "DeletePod", "gracePeriodSeconds": self.spec.get("gracePeriod", 0)}]
        if self.spec["action"] == "pod-failure":
            self._unused(["containerNames", "gracePeriod"])
            return [{"action": "FailPod"}]
        self._required("containerNames")
        self._unused(["gracePeriod"])
        return [{"action": "KillContainer"}]

    def _network(self) -> list[Object]:
        fault: Object = {"action": "Network", "direction": _DIRECTIONS[self.spec["direction"]]}
        if self.spec["action"] == "partition":
            self._unused([*_NETEM, "bandwidth"])
            fault["action"] = "Partition"
        elif self.spec["action"] == "bandwidth":
            fault["network"] = self._bandwidth()
        else:
            fault["network"] = self._netem()
        faults = [fault | peers for peers in self._peers()]
        if "network" in fault and fault["direction"] == "Both" and "target" in self.spec:
            # Chaos Mesh has one egress rule for a pod, even if both selectors match the pod.
            faults[0]["network"] = fault["network"] | {"oncePerPacket": True}
        return faults

    def _bandwidth(self) -> Object:
        self._required("bandwidth")
        self._unused(_NETEM)
        given, at = self.spec["bandwidth"], f"{self.at}.bandwidth"
        if tuning := ", ".join(sorted(given.keys() - {"rate"})):
            self.warn(
                f"{at}: {tuning} have no effect; there are no bursts, and the queue holds 1 s"
            )
        return {"bandwidth": values.bytes_per_second(given["rate"], f"{at}.rate")}

    def _netem(self) -> Object:
        """Translate a netem action, combining all network effects in the spec as Chaos Mesh
        does.
        """
        spec = self.spec
        found: Object = {}
        if not any(map(spec.get, _NETEM)):
            self._required(spec["action"].replace("netem", "delay"))
        self._unused(["bandwidth"])
        blocks = {name: spec[name] for name in _NETEM[:-1] if name in spec}
        if "delay" in spec:
            found |= self._delay(spec["delay"], f"{self.at}.delay")
            blocks |= {"reorder": spec["delay"]["reorder"]} if "reorder" in spec["delay"] else {}
        for name, block in blocks.items():
            if name != "delay":
                found[f"{name}Percent"] = float(block[name] or 0)
            if correlation := float(block.get("correlation") or 0):
                found.setdefault("correlationPercent", {})[name] = correlation
        if "rate" in spec:
            rate = spec["rate"]["rate"]
            found["bandwidth"] = values.bytes_per_second(rate, f"{self.at}.rate.rate")
        return found

    def _delay(self, delay: Object, at: str) -> Object:
        """Convert a latency with jitter to a minimum delay and the size of its random range."""
        latency_s = values.seconds(delay["latency"], f"{at}.latency")
        jitter_s = values.seconds(delay.get("jitter") or "0s", f"{at}.jitter")
        # An Experiment accepts reordering only with a positive minimum.
        least_s = max(latency_s - jitter_s, 1e-6 if "reorder" in delay and latency_s else 0.0)
        range_s = max(0.0, latency_s + jitter_s - least_s)
        found: Object = {"delay": values.duration(least_s), "jitter": values.duration(range_s)}
        gap = delay.get("reorder", {}).get("gap")
        return found | ({"reorderGap": gap} if gap else {})

    def _peers(self) -> list[Object]:
        """Return the packet filters that select the remote endpoints of a network fault.

        Endpoints without a port share one filter. The other endpoints get one filter per port.
        """
        to, by_port = {}, dict[int, list[str]]()
        if "target" in self.spec:
            to = pods.target(self.spec["target"], self.namespace, f"{self.at}.target", self.warn)
        for text in self.spec.get("externalTargets", ()):
            if match := _WITH_PORT.fullmatch(text):
                by_port.setdefault(int(match[3]), []).append(match[1] or match[2])
            else:
                to.setdefault("external", []).append(text)
        found = [{"to": {"external": hosts}, "ports": [port]} for port, hosts in by_port.items()]
        return [*([{"to": to}] if to else []), *found] or [{}]

    def _stress(self) -> list[Object]:
        stressors, at = self.spec.get("stressors", {}), f"{self.at}.stressors"
        found = [self._cpu(stressors["cpu"], f"{at}.cpu")] if "cpu" in stressors else []
        if memory := stressors.get("memory"):
            if memory.get("options"):
                reject(f"{at}.memory.options", "raykube does not support this field")
            found.append({
                "action": "Memory", "processes": memory["workers"],
                "memory": values.size(memory["size"], f"{at}.memory.size"),
                "oomScoreAdj": memory.get("oomScoreAdj", 0),
            })  # fmt: skip
        return found or reject(at, "give cpu or memory")

    def _cpu(self, cpu: Object, at: str) -> Object:
        fault = {"action": "CPU", "processes": cpu["workers"], "loadPercent": cpu.get("load", 100)}
        words = " ".join(cpu.get("options", ())).replace("=", " ").split()
        for option, value in zip(words[::2], [*words[1::2], ""], strict=False):
            is_number = re.fullmatch(r"[0-9]{1,9}", value)
            if option in ("--cpu", "-c") and is_number:
                fault["processes"] = int(value)
            elif option in ("--cpu-load", "-l") and is_number:
                fault["loadPercent"] = int(value)
            elif option in ("--timeout", "-t"):
                fault["for"] = values.period(value + "s" * bool(is_number), f"{at}.options")
            else:
                supported = "only --cpu N, --cpu-load N and --timeout TIME are supported"
                reject(f"{at}.options", f"cannot use `{option} {value}`: {supported}")
        return fault

    def _io(self) -> list[Object]:
        effect = _IO_EFFECTS[self.spec["action"]]
        self._required(effect)
        self._unused(name for name in _IO_EFFECTS.values() if name != effect)
        io = _given(self.spec, "volumePath", "path", "methods") | {"percent": self.spec["percent"]}
        io["attributes" if effect == "attr" else effect] = self.spec[effect]
        if "methods" in io:
            io["methods"] = [method.lower() for method in io["methods"]]
        if effect == "delay":
            io["delay"] = values.duration(values.seconds(io["delay"], f"{self.at}.delay"))
        return [{"action": "IO", "io": io}]

    def _time(self) -> list[Object]:
        ahead_s = values.seconds(self.spec["timeOffset"], f"{self.at}.timeOffset", signed=True)
        clock = {"ahead": values.duration(ahead_s), **_given(self.spec, "clockIds")}
        return [{"action": "Clock", "clock": clock}]

    def _dns(self) -> list[Object]:
        effect = "SERVFAIL" if self.spec["action"] == "error" else "Random"
        names = self.spec.get("patterns") or ["*"]
        return [{"action": "DNS", "dns": {"effect": effect, "names": names}}]

    def _http(self) -> list[Object]:
        spec = self.spec
        replace, patch = dict(spec.get("replace", {})), dict(spec.get("patch", {}))
        if "body" in replace:
            replace["bodyBase64"] = replace.pop("body")
        if "body" in patch:
            patch["body"] = patch["body"]["value"]
        delay_s = values.seconds(spec.get("delay") or "0s", f"{self.at}.delay")
        renamed = {
            "phase": spec["target"], "replace": replace, "patch": patch,
            "requestHeaders": spec.get("request_headers"), "delay": values.duration(delay_s),
            "responseHeaders": spec.get("response_headers"),
        }  # fmt: skip
        http = _given(spec, "port", "path", "method", "code", "abort") | _given(renamed, *renamed)
        return [{"action": "HTTP", "http": http}]


def _given(spec: Object, *fields: str) -> Object:
    return {field: spec[field] for field in fields if spec.get(field)}
