"""Lists the faults that apply to an application's pods. This module does no I/O."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from cluster.lab.chaos.faults import partitions
from cluster.lab.chaos.spec.action_types import InKubelet, OnPods
from cluster.lab.chaos.spec.actions import ACTIONS, EACH_HTTP_PORT, EACH_VOLUME
from cluster.machinery import meta
from cluster.machinery.meta import Object

NAMED_PODS_MAX = 7
_DATA_VOLUMES = {"persistentVolumeClaim", "ephemeral", "emptyDir"}


def faults(owners: Sequence[Object]) -> Iterator[Object]:
    """Yield the faults to try on the pods of these workload objects.

    A pod with a stable name is selected by name, so that a schedule always hits the same member.
    """
    for owner in owners:
        replicas, group = owner["spec"].get("replicas", 1), _pods_of(owner)
        for fault, variant in _variants(owner):
            if variant.injector == "files" and replicas < 3:
                continue  # Only a majority of intact copies can repair the damage.
            if fault["action"] == "Partition" and (replicas > 1 or len(owners) > 1):
                # Clients still reach the member, which is how a deposed primary accepts writes.
                fault["to"] = {"pods": {"namespace": meta.namespace(owner)}}
            yield from (fault | {"target": member} for member in _members(owner))
            is_instant = variant.persistence == "once" and isinstance(variant.injector, InKubelet)
            is_crash = variant.injector == "power" or (is_instant and fault.keys() == {"action"})
            if is_crash and (replicas > 1 or owner["kind"] == "DaemonSet"):
                yield fault | {"target": group | {"percent": 100}}
        for shape, fewest in partitions.SIZE_MIN.items():
            if replicas >= max(fewest, 4 if shape == "Halves" else 0):
                yield {"action": "Partition", "target": group, "shape": shape}


def left_out(applicable: Sequence[Object]) -> Iterator[tuple[str, str]]:
    """Yield each action that none of these faults has, and the reason."""
    for name in sorted(ACTIONS.keys() - {fault["action"] for fault in applicable}):
        if (variant := ACTIONS[name].variant(OnPods)) is None:
            yield name, "not for pods"
        elif isinstance(variant.explored, str):
            yield name, variant.explored
        elif variant.injector == "files":
            yield name, "no data volume has three replicas"
        elif variant.injector == "http":
            yield name, "no pod has a port named http, or an HTTP readiness probe"
        else:
            yield name, "no pod has a data volume"


def _variants(owner: Object) -> Iterator[tuple[Object, OnPods]]:
    values = {EACH_VOLUME: _data_paths(owner), EACH_HTTP_PORT: _http_ports(owner)}
    for name, action in ACTIONS.items():
        variant = action.variant(OnPods)
        if variant and not isinstance(variant.explored, str):
            for fields in variant.explored:
                yield from (({"action": name, **each}, variant) for each in _expand(fields, values))


def _expand(value: Any, values: Mapping[str, Sequence[object]]) -> Sequence[Any]:
    """Return a copy of `value` for each way of replacing its placeholders."""
    if isinstance(value, dict):
        choices = itertools.product(*(_expand(each, values) for each in value.values()))
        return [dict(zip(value, choice, strict=True)) for choice in choices]
    return values.get(value, [value]) if isinstance(value, str) else [value]


def _pod_spec(owner: Object) -> Any:
    return owner["spec"].get("template", owner)["spec"]


def _data_paths(owner: Object) -> Sequence[object]:
    spec = _pod_spec(owner)
    names = {each["name"] for each in spec.get("volumes", ()) if each.keys() & _DATA_VOLUMES}
    names.update(map(meta.name, owner["spec"].get("volumeClaimTemplates", ())))
    mounts = (mount for each in spec["containers"] for mount in each.get("volumeMounts", ()))
    return sorted({m["mountPath"] for m in mounts if m["name"] in names and not m.get("readOnly")})


def _http_ports(owner: Object) -> Sequence[object]:
    ports = set()
    for container in _pod_spec(owner)["containers"]:
        named = {port.get("name"): port["containerPort"] for port in container.get("ports", ())}
        ports.add(named.get("http"))
        probe = container.get("readinessProbe", {}).get("httpGet")
        if probe and probe.get("scheme") != "HTTPS":
            ports.add(named.get(probe["port"], probe["port"]))
    return sorted(port for port in ports if isinstance(port, int))


def _members(owner: Object) -> list[Object]:
    spec = owner["spec"]
    replicas = spec.get("replicas", 1)
    if owner["kind"] != "StatefulSet":
        return [_pods_of(owner)] if replicas else []
    first = spec.get("ordinals", {}).get("start", 0)
    names = (f"{meta.name(owner)}-{first + n}" for n in range(min(replicas, NAMED_PODS_MAX)))
    return [{"pods": {"namespace": meta.namespace(owner), "names": [name]}} for name in names]


def _pods_of(owner: Object) -> Object:
    if owner["kind"] == "Pod":
        return {"pods": {"namespace": meta.namespace(owner), "names": [meta.name(owner)]}}
    labels = owner["spec"]["template"]["metadata"]["labels"]
    selector = ",".join(f"{key}={value}" for key, value in sorted(labels.items()))
    return {"pods": {"namespace": meta.namespace(owner), "selector": selector}}
