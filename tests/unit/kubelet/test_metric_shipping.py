"""Shipping of node usage metrics, as the receivers parse them."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest
from google.protobuf import json_format
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import (
    ExportMetricsServiceRequest,
)
from post_collector import PostCollector

from actors.seams import system_seams
from cluster.engine.interface.containers import Container, Usage
from cluster.kubelet.shipping.metric_shipper import MetricShipper, target
from cluster.kubelet.stats.node_usage import FileSystem, Interface, NodeUsage, Traffic
from cluster.kubelet.stats.snapshot import ContainerUsage, PodUsage, Snapshot

ETH0 = Interface("eth0", Traffic(1, 1, 2, 0), Traffic(3, 1, 4, 0))
NODE = NodeUsage(5 * 10**9, 1000.0, 100, 40, FileSystem(10, 4, 6, 20, 5), (ETH0,), 7, 99)
POD = {
    "metadata": {"name": "web", "namespace": "ns", "uid": "u"},
    "spec": {"containers": [{"name": "c", "image": "busybox"}]},
}
CONTAINER = Container("u", "c", 0, "id1", "", True, started_at_s=1500.0)


class Rig:
    """A shipper whose node uses one more CPU second at each measurement."""

    def __init__(self, collector: PostCollector, waiting_bytes_max: int = 1 << 20) -> None:
        self._seconds = 0
        wanted = target({"url": collector.url, "headers": {"x-key": "secret"}})
        self.shipper = MetricShipper(
            system_seams(), wanted, "n1", self._measured, waiting_bytes_max
        )

    async def _measured(self) -> Snapshot:
        self._seconds += 1
        usage = Usage(self._seconds * 10**9, 3 << 20, 2 << 20, 11, 1, 4)
        pod = PodUsage(POD, (ContainerUsage(CONTAINER, usage),))
        return Snapshot(2000.5 + self._seconds, "n1", NODE, (pod,))


def read(body: bytes) -> dict[str, Any]:
    """Metrics by name, as OpenTelemetry's own schema understands them; unknown fields fail."""
    request = json_format.Parse(body, ExportMetricsServiceRequest())
    (resource,) = request.resource_metrics
    found = {a.key: a.value.string_value for a in resource.resource.attributes}
    assert found == {
        "service.name": "kubelet", "service.instance.id": "n1", "k8s.node.name": "n1",
    }  # fmt: skip
    (scope,) = resource.scope_metrics
    assert len({m.name for m in scope.metrics}) == len(scope.metrics)
    return {metric.name: metric for metric in scope.metrics}


def seconds(body: bytes) -> float:
    (point,) = read(body)["container_cpu_usage_seconds_total"].sum.data_points
    return float(point.as_double)


def test_otlp_has_upstreams_names_and_labels(collector: PostCollector) -> None:
    async def test() -> None:
        rig = Rig(collector)
        await rig.shipper.measure()
        await rig.shipper.ship()

    asyncio.run(test())
    (body,) = collector.bodies
    assert collector.headers[0]["x-key"] == "secret"
    assert collector.headers[0]["content-type"] == "application/json"
    found = read(body)
    total = found["container_cpu_usage_seconds_total"].sum
    assert total.is_monotonic
    (point,) = total.data_points
    assert (point.as_double, point.time_unix_nano) == (1.0, 2001_500_000_000)
    labels = {a.key: a.value.string_value for a in point.attributes}
    assert (labels["namespace"], labels["pod"], labels["container"]) == ("ns", "web", "c")
    assert found["node_memory_working_set_bytes"].gauge.data_points[0].as_double == 60
    assert found["pod_memory_working_set_bytes"].gauge.data_points[0].as_double == 3 << 20
    assert found["container_fs_usage_bytes"].gauge.data_points[0].as_double == 6
    assert found["container_network_receive_bytes_total"].sum.data_points[0].as_double == 1


def test_unaccepted_batches_are_resent_in_order(collector: PostCollector) -> None:
    async def test() -> None:
        rig = Rig(collector)
        collector.status = 503
        for _ in range(3):
            await rig.shipper.measure()
            with pytest.raises(OSError, match="returned 503"):
                await rig.shipper.ship()
        collector.status = 200
        for _ in range(3):
            await rig.shipper.ship()

    asyncio.run(test())
    assert [seconds(body) for body in collector.bodies] == [1, 2, 3]


def test_permanently_rejected_batches_are_not_resent(collector: PostCollector) -> None:
    async def test() -> None:
        rig = Rig(collector)
        await rig.shipper.measure()
        await rig.shipper.measure()
        collector.status = 400
        await rig.shipper.ship()
        collector.status = 200
        await rig.shipper.ship()

    asyncio.run(test())
    assert [seconds(body) for body in collector.bodies] == [2]


def test_only_the_newest_batches_are_buffered_during_an_outage(collector: PostCollector) -> None:
    async def test() -> None:
        rig = Rig(collector, waiting_bytes_max=20_000)
        for _ in range(50):
            await rig.shipper.measure()
        sending = asyncio.create_task(ship_always(rig))
        while not collector.bodies or seconds(collector.bodies[-1]) < 50:
            await asyncio.sleep(0.01)
        sending.cancel()

    async def ship_always(rig: Rig) -> None:
        while True:
            await rig.shipper.ship()

    asyncio.run(test())
    assert 1 < len(collector.bodies) < 20
    assert sum(map(len, collector.bodies)) <= 20_000
