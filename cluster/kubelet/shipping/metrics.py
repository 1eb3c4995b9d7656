"""Encodes metrics as OTLP JSON or Prometheus remote write. This module performs no I/O."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

import cramjam

from cluster.kubelet.shipping import remote_write_pb2 as wire
from cluster.kubelet.stats.exposition import Family

JOB = "kubelet"
"""The job name, which identifies the source together with the node's name."""

_CUMULATIVE = 2
"""AGGREGATION_TEMPORALITY_CUMULATIVE"""


@dataclass(frozen=True)
class Format:
    headers: Mapping[str, str]
    encode: Callable[[Iterable[Family], float, str], bytes]
    """Encodes metric families, given the Unix time of the measurement and the node's name."""


def otlp(families: Iterable[Family], at_s: float, node: str) -> bytes:
    """Encode an ExportMetricsServiceRequest (opentelemetry-proto 1.x)."""
    who = {"service.name": JOB, "service.instance.id": node, "k8s.node.name": node}
    found = [_metric(family, str(int(at_s * 1e9))) for family in families]
    scope = {"scope": {"name": "raykube"}, "metrics": [each for each in found if each]}
    resource = {"resource": {"attributes": _attributes(who)}, "scopeMetrics": [scope]}
    return json.dumps({"resourceMetrics": [resource]}).encode()


def _metric(family: Family, at_ns: str) -> dict[str, Any]:
    points = [
        {"attributes": _attributes(labels), "timeUnixNano": at_ns, "asDouble": float(value)}
        for labels, value in family.samples
    ]
    if not points:
        return {}
    about: dict[str, Any] = {"name": family.name, "description": family.help}
    if family.kind != "counter":
        return about | {"gauge": {"dataPoints": points}}
    total = {"aggregationTemporality": _CUMULATIVE, "isMonotonic": True, "dataPoints": points}
    return about | {"sum": total}


def _attributes(labels: Mapping[str, str]) -> list[dict[str, Any]]:
    return [{"key": key, "value": {"stringValue": value}} for key, value in labels.items()]


def remote_write(families: Iterable[Family], at_s: float, node: str) -> bytes:
    """Encode a WriteRequest, compressed with snappy."""
    request = wire.WriteRequest()
    kinds = {"counter": wire.MetricMetadata.COUNTER, "gauge": wire.MetricMetadata.GAUGE}
    for family in families:
        request.metadata.add(
            type=kinds[family.kind], metric_family_name=family.name, help=family.help
        )
        for labels, value in family.samples:
            all_of = {**labels, "__name__": family.name, "job": JOB, "instance": node, "node": node}
            series = request.timeseries.add()
            for key in sorted(all_of):
                if all_of[key]:  # An empty label counts as absent.
                    series.labels.add(name=key, value=all_of[key])
            series.samples.add(value=value, timestamp=int(at_s * 1000))
    return bytes(cramjam.snappy.compress_raw(request.SerializeToString()))


FORMATS = {
    "otlp": Format({"content-type": "application/json"}, otlp),
    "remote_write": Format(
        {
            "content-type": "application/x-protobuf",
            "content-encoding": "snappy",
            "x-prometheus-remote-write-version": "0.1.0",
        },
        remote_write,
    ),
}
