"""Serves the three metrics APIs from each scenario's `load`, through the aggregation layer."""

from __future__ import annotations

import json
from collections.abc import Mapping

from fuzz.controllers import view
from fuzz.controllers.stage import Stage

from cluster.client import Client
from cluster.http.messages import Request, Response
from cluster.machinery import meta
from cluster.machinery.meta import Object

KINDS = {
    "metrics.k8s.io": "PodMetricsList",
    "custom.metrics.k8s.io": "MetricValueList",
    "external.metrics.k8s.io": "ExternalMetricValueList",
}
VERSION, SERVICE = "v1beta1", "fuzz-metrics"


async def register(client: Client, host: str, port: int) -> None:
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": SERVICE}}
    service["spec"] = {"type": "ExternalName", "externalName": host}
    await client.patch("services", SERVICE, service, "default", kind="apply")
    for group in KINDS:
        name = f"{VERSION}.{group}"
        spec = {
            "group": group,
            "version": VERSION,
            "service": {"namespace": "default", "name": SERVICE, "port": port},
            "insecureSkipTLSVerify": True,
            "groupPriorityMinimum": 100,
            "versionPriority": 100,
        }
        head = {"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService"}
        await client.patch(
            "apiservices", name, {**head, "metadata": {"name": name}, "spec": spec}, kind="apply"
        )


async def unregister(client: Client) -> None:
    for group in KINDS:
        await client.delete("apiservices", f"{VERSION}.{group}")
    await client.delete("services", SERVICE, "default")


async def handle(stages: Mapping[str, Stage], request: Request) -> Response:
    match request.path.strip("/").split("/"):
        case ["apis", group, version]:
            entry = {"name": "pods", "kind": "Metric", "namespaced": True, "verbs": ["get"]}
            body = {"apiVersion": "v1", "kind": "APIResourceList", "resources": [entry]}
            body["groupVersion"] = f"{group}/{version}"
        case ["apis", group, version, "namespaces", namespace, *subject] if namespace in stages:
            items = _items(stages[namespace], "/".join(subject))
            body = {"apiVersion": f"{group}/{version}", "kind": KINDS[group], "items": items}
        case _:
            return Response(404, b"{}")
    return Response(200, json.dumps(body).encode())


def _items(stage: Stage, subject: str) -> list[Object]:
    """Return the samples below a path. The pod with the serial `load["unmeasured"]` has none."""
    load, now = stage.load, stage.time_ago(0)
    unmeasured = str(load.get("unmeasured"))
    pods = [p for p in stage.nodes.running() if view.annotation(p, view.SERIAL) != unmeasured]
    if subject == "pods":
        units = {"cpu": "m", "memory": "Mi"}
        usage = {name: f"{load[name]}{unit}" for name, unit in units.items() if load.get(name)}
        sample = {"timestamp": now, "window": "30s", "containers": [{"name": "c", "usage": usage}]}
        return [sample | {"metadata": {"name": meta.name(pod)}} for pod in pods]
    if not load.get("rate"):
        return []
    sample = {"metricName": "rate", "timestamp": now, "value": f"{load['rate']}m"}
    if subject == "pods/*/rate":
        return [
            sample | {"describedObject": {"kind": "Pod", "name": meta.name(pod)}} for pod in pods
        ]
    known = ("rate", "metrics/rate", "services/app/rate", "ingresses.networking.k8s.io/app/rate")
    return [sample] if subject in known else []
