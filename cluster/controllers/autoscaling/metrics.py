"""A client for the resource, custom and external metrics APIs. Amounts are in milli-units."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Protocol
from urllib.parse import quote, urlencode

from cluster.client import Client
from cluster.controllers import discovery
from cluster.machinery import durations, meta, quantity, selectors
from cluster.machinery.codec import json_codec
from cluster.machinery.meta import Object

WINDOW_S = 60.0
CUSTOM = "/apis/custom.metrics.k8s.io"


class MetricsError(Exception):
    """A metric is unavailable. The message goes into the autoscaler's status."""


@dataclass(frozen=True)
class Sample:
    """A value in milli-units, measured over the `window_s` seconds before `at_s`."""

    milli: int
    at_s: float = 0.0
    window_s: float = WINDOW_S


class Metrics(Protocol):
    """A source of metrics. All methods raise MetricsError."""

    async def resource(
        self, namespace: str, selector: str, resource: str, container: str
    ) -> Mapping[str, Sample]:
        """Return resource usage by pod name, for one container if it is named."""
        ...

    async def pods(self, namespace: str, selector: str, metric: Object) -> Mapping[str, Sample]:
        """Return a custom metric by pod name."""
        ...

    async def described(self, namespace: str, reference: Object, metric: Object) -> int:
        """Return a custom metric of one object."""
        ...

    async def external(self, namespace: str, metric: Object) -> int:
        """Return the sum of an external metric's values."""
        ...


class MetricsClient:
    """Reads the metrics APIs through the API server's aggregation layer."""

    def __init__(self, client: Client) -> None:
        self._client = client

    async def resource(
        self, namespace: str, selector: str, resource: str, container: str
    ) -> Mapping[str, Sample]:
        base = f"/apis/metrics.k8s.io/v1beta1/namespaces/{quote(namespace)}/pods"
        found = await self._get(f"{base}?{urlencode({'labelSelector': selector})}")
        samples = {}
        for item in found.get("items") or ():
            chosen = [
                each["usage"].get(resource)
                for each in item.get("containers") or ()
                if container in ("", each["name"])
            ]
            if chosen and all(amount is not None for amount in chosen):
                total = sum(map(quantity.milli, chosen))
                samples[item["metadata"]["name"]] = Sample(total, _time(item), _window(item))
        if not samples:
            raise MetricsError("no metrics returned from resource metrics API")
        return samples

    async def pods(self, namespace: str, selector: str, metric: Object) -> Mapping[str, Sample]:
        found = await self._custom(namespace, "pods/*", metric, selector)
        return {
            item["describedObject"]["name"]: Sample(quantity.milli(item["value"]), _time(item))
            for item in found
        }

    async def described(self, namespace: str, reference: Object, metric: Object) -> int:
        resource = (await discovery.of_reference(self._client, reference)).group_resource
        # An autoscaler can read only its own namespace's metrics, whatever the reference names.
        subject = (
            "metrics" if resource == "namespaces" else f"{resource}/{quote(reference['name'])}"
        )
        found = await self._custom(namespace, subject, metric, "")
        return quantity.milli(found[0]["value"])

    async def external(self, namespace: str, metric: Object) -> int:
        base = f"/apis/external.metrics.k8s.io/v1beta1/namespaces/{quote(namespace)}"
        query = urlencode({"labelSelector": _labels(metric)})
        found = await self._get(f"{base}/{quote(metric['name'], safe='')}?{query}")
        items = found.get("items") or ()
        if not items:
            raise MetricsError("no metrics returned from external metrics API")
        return sum(quantity.milli(item["value"]) for item in items)

    async def _custom(
        self, namespace: str, what: str, metric: Object, selector: str
    ) -> list[Object]:
        base = f"{CUSTOM}/{await self._custom_version()}/namespaces/{quote(namespace)}"
        query = {"labelSelector": selector, "metricLabelSelector": _labels(metric)}
        given = urlencode({name: text for name, text in query.items() if text})
        found = await self._get(f"{base}/{what}/{quote(metric['name'], safe='')}?{given}")
        items: list[Object] = found.get("items") or []
        if not items:
            raise MetricsError("no metrics returned from custom metrics API")
        return items

    async def _custom_version(self) -> str:
        """Return the version of the custom metrics API that the adapter prefers."""
        group = await self._get(CUSTOM)
        for entry in (group.get("preferredVersion") or {}, *(group.get("versions") or ())):
            if entry.get("version") in ("v1beta2", "v1beta1"):
                return str(entry["version"])
        raise MetricsError(f"{CUSTOM} serves neither v1beta1 nor v1beta2: check the adapter")

    async def _get(self, target: str) -> Object:
        answer = await self._client.raw("GET", target)
        if answer.status != 200:
            where = target.partition("?")[0]
            text = f"the server returned {answer.status} to a request for metrics ({where})"
            raise MetricsError(text)
        return json_codec.decode(answer.body)


def _labels(metric: Object) -> str:
    found = metric.get("selector")
    return str(selectors.from_object(found)) if found else ""


def _time(item: Object) -> float:
    text = item.get("timestamp")
    return meta.parse_time(text) if text else 0.0


def _window(item: Object) -> float:
    """Parse a sample's window, a Go duration such as "30s" or "1m0s"."""
    try:
        return durations.seconds(item.get("window") or "")
    except ValueError:
        return WINDOW_S
