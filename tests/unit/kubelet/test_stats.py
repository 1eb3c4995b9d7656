"""Measuring and reporting the resource usage of a node and its containers."""

from __future__ import annotations

import asyncio
import os
import re
import sys
import uuid
from dataclasses import replace
from pathlib import Path

import pytest
from patience import seconds

from actors.seams import system_seams
from cluster.engine.cgroups.tree import Tree
from cluster.engine.interface.containers import Container, ContainerSpec, Usage
from cluster.engine.runtime import ProcessRuntime
from cluster.kubelet.cgroups.pods import PodGroups
from cluster.kubelet.runtimes.reap import reap
from cluster.kubelet.stats import disk_io, exposition, node_usage, pressure, snapshot, summary
from cluster.kubelet.stats.node_usage import FileSystem, Interface, NodeUsage, Traffic
from cluster.kubelet.stats.pages import StatsPages
from cluster.kubelet.stats.snapshot import ContainerUsage, PodUsage, Snapshot

NODE = NodeUsage(5 * 10**9, 1000.0, 100 << 20, 40 << 20, FileSystem(10, 4, 6, 20, 5), (), 7, 99)
POD = {
    "metadata": {"name": 'p"1', "namespace": "ns", "uid": "u"},
    "spec": {"containers": [{"name": "c", "image": "busybox"}]},
}
CONTAINER = Container("u", "c", 0, "id1", "", True, started_at_s=1500.0)


def at(at_s: float, cpu_ns: int) -> Snapshot:
    usage = Usage(cpu_ns, 3 << 20, 2 << 20, 11, 1, 4, charged_bytes=5 << 20)
    pod = PodUsage(POD, (ContainerUsage(CONTAINER, usage),))
    return Snapshot(at_s, "node-1", NODE, (pod,))


def test_a_rate_needs_two_samples_with_enough_time_between_them() -> None:
    now = at(2010.0, 7 * 10**9)
    assert snapshot.rates(now, None) == {}
    assert snapshot.rates(now, at(2009.5, 0)) == {}
    assert snapshot.rates(now, at(2000.0, 2 * 10**9)) == {"id1": 500_000_000, "": 0}


def test_the_summary_has_the_upstream_fields() -> None:
    found = summary.document(at(2010.0, 7 * 10**9), {"id1": 500_000_000, "": 1})
    assert found["node"]["nodeName"] == "node-1"
    assert found["node"]["cpu"]["usageCoreNanoSeconds"] == 5 * 10**9
    assert found["node"]["memory"]["workingSetBytes"] == 60 << 20
    assert found["node"]["memory"].keys() >= found["pods"][0]["memory"].keys()
    assert found["node"]["fs"]["inodesUsed"] == 15
    (pod,) = found["pods"]
    assert pod["podRef"] == {"name": 'p"1', "namespace": "ns", "uid": "u"}
    assert pod["cpu"]["usageNanoCores"] == pod["containers"][0]["cpu"]["usageNanoCores"]
    memory = pod["containers"][0]["memory"]
    assert (memory["workingSetBytes"], memory["usageBytes"]) == (3 << 20, 5 << 20)
    assert pod["process_stats"] == {"process_count": 4}


def test_a_pod_with_its_own_network_reports_network_stats() -> None:
    now = at(2010.0, 0)
    own = Interface("rk1", Traffic(10, 1, 0, 0), Traffic(20, 2, 1, 3)).reversed("eth0")
    (pod,) = now.pods
    now = replace(now, pods=(replace(pod, interface=own),))
    (told,) = summary.document(now, {})["pods"]
    assert (told["network"]["name"], told["network"]["rxBytes"]) == ("eth0", 20)
    assert told["network"]["txBytes"] == 10
    lines = exposition.text(exposition.cadvisor(now)).decode().splitlines()
    told = {
        each.split("{")[0].removeprefix("container_network_"): each.split()[-1]
        for each in lines
        if 'interface="eth0"' in each
    }
    assert told == {
        "receive_bytes_total": "20", "receive_packets_total": "2", "receive_errors_total": "1",
        "receive_packets_dropped_total": "3", "transmit_bytes_total": "10",
        "transmit_packets_total": "1", "transmit_errors_total": "0",
        "transmit_packets_dropped_total": "0",
    }  # fmt: skip


def test_cgroup_only_stats_are_reported_when_available() -> None:
    now = at(2010.0, 0)
    (pod,) = now.pods
    (container,) = pod.containers

    def told(usage: Usage) -> dict[str, str]:
        used = replace(pod, containers=(replace(container, usage=usage),))
        lines = exposition.text(exposition.cadvisor(replace(now, pods=(used,)))).decode()
        found = re.findall(r"^(container_(?:cpu_cfs|memory_[cs])\w+){.* (\d+)$", lines, re.M)
        return dict(found)

    assert told(Usage(charged_bytes=9)) == {}
    charged = Usage(charged_bytes=9, cached_bytes=5)
    assert told(charged) == {"container_memory_cache": "5", "container_memory_swap": "0"}
    throttled = told(replace(charged, periods=8, throttled_periods=2))
    assert throttled["container_cpu_cfs_periods_total"] == "8"
    assert throttled["container_cpu_cfs_throttled_periods_total"] == "2"


def test_the_summary_omits_a_missing_rate() -> None:
    found = summary.document(at(2010.0, 7 * 10**9), {})
    assert "usageNanoCores" not in found["node"]["cpu"]
    assert "usageNanoCores" not in found["pods"][0]["cpu"]


def test_metrics_have_labels_and_timestamps() -> None:
    now = at(2010.0, 7 * 10**9)
    text = exposition.text(exposition.resource(now), now.at_s).decode()
    labels = 'container="c",namespace="ns",pod="p\\"1"'
    assert f"container_cpu_usage_seconds_total{{{labels}}} 7.0 2010000\n" in text
    assert f"container_start_time_seconds{{{labels}}} 1500.0 2010000\n" in text
    assert "node_memory_working_set_bytes 62914560 2010000\n" in text
    assert "# TYPE pod_cpu_usage_seconds_total counter\n" in text
    text = exposition.text(exposition.cadvisor(now), now.at_s).decode()
    assert 'cpu="total"' in text
    assert 'image="busybox"' in text
    assert re.search(rf"^container_memory_usage_bytes{{.*}} {5 << 20}\.0 2010000$", text, re.M)
    assert 'container_fs_usage_bytes{id="/"} 6 2010000\n' in text


def test_the_local_host_can_be_measured(tmp_path: Path) -> None:
    found = node_usage.read(str(tmp_path))
    assert found.cpu_ns > 0
    assert 0 < found.working_set_bytes < found.memory_bytes
    assert found.file_system.capacity_bytes >= found.file_system.used_bytes > 0
    assert found.processes > 1


BUSY = """
import os, time
if os.fork() == 0:
    held = bytearray(30 << 20)
    while time.process_time() < 0.3:
        pass
    os._exit(0)
os.wait()
held = bytearray(20 << 20)
print("done", flush=True)
time.sleep(60)
"""


@pytest.mark.needs("containers")
def test_container_usage_includes_exited_processes(
    tmp_path: Path,
) -> None:
    folder = str(tmp_path / "node")
    log = os.path.join(folder, "logs", "0.log")

    async def test() -> None:
        runtime = ProcessRuntime(folder)
        await runtime.start(lambda _uid: None)
        wanted = ContainerSpec(
            "uid-1", "main", 0, uuid.uuid4().hex, (sys.executable, "-c", BUSY),
            {"PATH": os.environ["PATH"]}, log,
        )  # fmt: skip
        await runtime.run(wanted)
        while "done" not in Path(log).read_text():
            await asyncio.sleep(0.02)
        used = (await runtime.usage())[wanted.container_id]
        assert used.cpu_ns >= 250_000_000
        assert used.rss_bytes > 20 << 20
        assert used.working_set_bytes >= used.rss_bytes
        assert used.processes == (2 if runtime._proot or runtime._traces else 1)  # With a tracer.
        await check_pages(runtime)
        await runtime.kill(wanted.container_id)
        assert await runtime.usage() == {}

    async def check_pages(runtime: ProcessRuntime) -> None:
        pod = {**POD, "metadata": {**POD["metadata"], "uid": "uid-1"}}
        seams = system_seams()
        pages = StatsPages(seams, runtime, lambda: [pod], "node-1", folder).pages
        text, _ = await pages["/metrics/resource"]()
        assert b'container_cpu_usage_seconds_total{container="main"' in text
        text, _ = await pages["/metrics"]()
        assert b"kubelet_running_pods 1\n" in text

    try:
        asyncio.run(asyncio.wait_for(test(), seconds()))
    finally:
        reap(folder)


def test_pod_usage_is_the_sum_of_its_containers() -> None:
    one = at(0, 10).pods[0].containers[0]
    two = replace(one, usage=Usage(5, 1, 1, 1, 1, 1))
    total = PodUsage(POD, (one, two)).total
    assert (total.cpu_ns, total.processes) == (15, 5)


PSI = """\
some avg10=1.50 avg60=0.40 avg300=0.10 total=3000000
full avg10=0.00 avg60=0.00 avg300=0.00 total=7
"""


def test_summary_and_metrics_report_pressure_stall_information() -> None:
    found = {name: pressure.parse(PSI) for name in pressure.RESOURCES}
    now = at(2010.0, 0)
    (pod,) = now.pods
    (container,) = pod.containers
    waiting = replace(pod, containers=(replace(container, pressure=found),), pressure=found)
    now = replace(now, node=replace(now.node, pressure=found), pods=(waiting,))
    told = summary.document(now, {})
    for holder in (told["node"], told["pods"][0], told["pods"][0]["containers"][0]):
        for resource in ("cpu", "memory", "io"):
            psi = holder[resource]["psi"]
            assert psi["some"] == {"total": 3000000, "avg10": 1.5, "avg60": 0.4, "avg300": 0.1}
            assert psi["full"]["total"] == 7
    lines = exposition.text(exposition.cadvisor(now)).decode().splitlines()
    waited = [each for each in lines if each.startswith("container_pressure_cpu_waiting_seconds_t")]
    assert [each.split()[-1] for each in waited] == ["3.0"] * 3
    assert 'id="/"' in waited[0]
    assert 'container="c"' in waited[2]


def test_stats_that_the_kernel_lacks_are_omitted() -> None:
    told = summary.document(at(2010.0, 0), {})
    assert "io" not in told["node"]
    assert "psi" not in told["node"]["cpu"]
    assert not [f for f in exposition.cadvisor(at(0, 0)) if "pressure" in f.name and f.samples]


def test_a_node_with_swap_reports_swap_usage() -> None:
    now = at(2010.0, 0)
    assert "swap" not in summary.document(now, {})["node"]
    (pod,) = now.pods
    (container,) = pod.containers
    swapping = replace(container, usage=replace(container.usage, swapped_bytes=5))
    now = replace(now, pods=(replace(pod, containers=(swapping, swapping)),))
    now = replace(now, node=replace(now.node, swap_bytes=100, swap_free_bytes=70))
    told = summary.document(now, {})
    assert told["node"]["swap"].items() >= {"swapUsageBytes": 30, "swapAvailableBytes": 70}.items()
    used = [
        each["swap"]["swapUsageBytes"] for each in (*told["pods"], *told["pods"][0]["containers"])
    ]
    assert used == [10, 5, 5]
    text = exposition.text(exposition.resource(now)).decode()
    assert "node_swap_usage_bytes 30" in text


def test_cgroup_v2_reports_pod_and_container_stats(tmp_path: Path) -> None:
    group = tmp_path / "kubepods" / "podu"
    (group / "cri-id1.scope").mkdir(parents=True)
    (group / "cpu.pressure").write_text(PSI)
    (group / "cri-id1.scope" / "io.pressure").write_text(PSI)
    groups = PodGroups(Tree(2, {"cpu": str(tmp_path)}), {})
    whole, parts = pressure.of_pod(groups, "u", ["id1", "id2"])
    assert whole == {"cpu": pressure.parse(PSI)}
    assert parts == {"id1": {"io": pressure.parse(PSI)}}
    assert pressure.of_pod(groups, "another", ["id1"]) == ({}, {})


def test_the_hosts_disks_are_reported_in_bytes(tmp_path: Path) -> None:
    for name, counters in {"sda": "1 0 2 0 3 0 4 0", "loop0": "0 0 0 0 0 0 0 0"}.items():
        (tmp_path / name).mkdir()
        (tmp_path / name / "stat").write_text(counters)
    expected = {"rios": 1, "rbytes": 1024, "wios": 3, "wbytes": 2048}
    assert disk_io.of_host(str(tmp_path)) == {"/dev/sda": expected}


def test_disk_io_of_a_cgroup_is_reported_for_each_device(tmp_path: Path) -> None:
    assert disk_io.of_cgroup(str(tmp_path)) is None
    (tmp_path / "io.stat").write_text("0:7 rbytes=4096 wbytes=8192 rios=1 wios=2 depth=max\n0:8 \n")
    now = at(0, 10)
    container_id = now.pods[0].containers[0].container.container_id
    families = exposition.disk_io(now, {container_id: disk_io.of_cgroup(str(tmp_path))}, {})
    assert {f.name: [(labels["device"], n) for labels, n in f.samples] for f in families} == {
        "container_fs_reads_bytes_total": [("0:7", 4096)],
        "container_fs_writes_bytes_total": [("0:7", 8192)],
        "container_fs_reads_total": [("0:7", 1)],
        "container_fs_writes_total": [("0:7", 2)],
    }
