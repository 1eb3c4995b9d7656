"""Shipping of pod logs: no line is lost, and none is duplicated while the receiver responds."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import Any

import pytest
from post_collector import PostCollector

from actors.seams import system_seams
from cluster.engine.shim.crilog import LogFile, Stream
from cluster.kubelet.shipping import records
from cluster.kubelet.shipping.posting import Target
from cluster.kubelet.shipping.records import Source
from cluster.kubelet.shipping.shipper import Shipper, target

POD = "default_web_uid-1"


def lines(collector: PostCollector) -> list[Any]:
    return [json.loads(line) for body in collector.bodies for line in body.splitlines()]


def texts(collector: PostCollector) -> list[str]:
    return [line["log"] for line in lines(collector)]


class Rig:
    def __init__(self, folder: Path, collector: PostCollector, form: str = "jsonl") -> None:
        self.data_dir, self._url, self._form = folder, collector.url, form
        self.log = folder / "logs" / "pods" / POD / "main" / "0.log"
        self.log.parent.mkdir(parents=True, exist_ok=True)
        self.restart()

    def restart(self) -> None:
        wanted = Target(self._url, self._form)
        self._shipper = Shipper(system_seams(), wanted, str(self.data_dir), "node-1")

    def write(self, *lines: str, size_bytes_max: int = 1 << 20) -> None:
        file = LogFile(str(self.log), size_bytes_max, 5)
        stream = Stream("stdout", file)
        for line in lines:
            stream.feed(line.encode() + b"\n")
        file.close()

    async def ship_all(self) -> None:
        while await self._shipper.ship():
            pass


def test_lines_are_sent_once_with_their_source(tmp_path: Path, collector: PostCollector) -> None:
    async def test() -> None:
        rig = Rig(tmp_path, collector)
        rig.write("one", "two")
        await rig.ship_all()
        rig.write("three")
        rig.restart()
        await rig.ship_all()
        assert texts(collector) == ["one", "two", "three"]
        first = lines(collector)[0]
        assert first["stream"] == "stdout"
        assert first["kubernetes"] == {
            "namespace": "default", "pod": "web", "pod_uid": "uid-1", "container": "main",
            "attempt": 0, "node": "node-1",
        }  # fmt: skip
        assert {h["content-type"] for h in collector.headers} == {"application/x-ndjson"}

    asyncio.run(test())


def test_rejected_batches_are_resent_and_rotation_loses_no_lines(
    tmp_path: Path, collector: PostCollector
) -> None:
    async def test() -> None:
        rig = Rig(tmp_path, collector)
        wanted = [f"line {number}" for number in range(40)]
        collector.status = 503
        for at in range(0, 40, 10):
            rig.write(*wanted[at : at + 10], size_bytes_max=600)
            with pytest.raises(OSError, match="returned 503"):
                await rig.ship_all()
        assert len(list(rig.log.parent.iterdir())) > 2
        collector.status = 204
        await rig.ship_all()
        assert texts(collector) == wanted

    asyncio.run(test())


def test_a_flood_is_sent_in_bounded_batches_and_partial_lines_wait(
    tmp_path: Path, collector: PostCollector
) -> None:
    async def test() -> None:
        rig = Rig(tmp_path, collector)
        rig.write(*("x" * 1000 for _ in range(3000)), size_bytes_max=1 << 30)
        with open(rig.log, "a") as file:
            file.write("2026-01-01T00:00:00Z stdout F half")
        await rig.ship_all()
        assert len(texts(collector)) == 3000
        assert len(collector.bodies) > 5
        with open(rig.log, "a") as file:
            file.write(" a line\n")
        await rig.ship_all()
        assert texts(collector)[-1] == "half a line"

    asyncio.run(test())


def test_otlp_has_a_resource_for_each_container_and_nanoseconds() -> None:
    source = Source("default", "web", "u", "main", 2)
    found = records.parse(b"1970-01-01T00:00:01.5Z stderr P part\nrubbish\n", source)
    (resource,) = json.loads(records.encode(found, "otlp", "n"))["resourceLogs"]
    attributes = {a["key"]: a["value"]["stringValue"] for a in resource["resource"]["attributes"]}
    assert attributes["k8s.container.name"] == "main"
    assert attributes["k8s.container.restart_count"] == "2"
    (entry,) = resource["scopeLogs"][0]["logRecords"]
    assert entry["timeUnixNano"] == "1500000000"
    assert entry["body"] == {"stringValue": "part"}


@pytest.mark.parametrize("config", [{"url": "ftp://a"}, {"url": "http://a", "format": "xml"}, {}])
def test_an_invalid_target_is_reported(config: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match="ship_logs"):
        target(config)
