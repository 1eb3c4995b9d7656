"""Thresholds, pressure, ranking and disk limits: the decisions of the eviction manager."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest

from actors.hosts import ray_memory
from cluster.engine.interface.containers import Usage
from cluster.kubelet.eviction import (
    disk,
    local_storage,
    measurements,
    ranking,
    ray_margin,
    thresholds,
)
from cluster.kubelet.eviction.disk import DiskFootprint
from cluster.kubelet.eviction.local_storage import DiskUsage
from cluster.kubelet.eviction.pressure import Pressure
from cluster.kubelet.eviction.thresholds import SignalValue, Threshold
from cluster.kubelet.host import host_info, node_object

MIB = 1 << 20


def pod(name: str, requests: Any = None, limits: Any = None, **spec: Any) -> dict[str, Any]:
    resources = {"requests": requests or {}, "limits": limits or {}}
    container = {"name": "main", "resources": resources}
    metadata = {"name": name, "uid": name, "namespace": "default"}
    return {"metadata": metadata, "spec": {"containers": [container]} | spec}


def test_thresholds_are_quantities_or_percentages_and_zero_disables() -> None:
    hard = {"memory.available": "100Mi", "nodefs.available": "10%", "pid.available": "0"}
    soft = {"memory.available": "1Gi"}
    found = thresholds.parse(
        {
            "eviction_hard": hard,
            "eviction_soft": soft,
            "eviction_soft_grace_s": {"memory.available": 90},
            "eviction_minimum_reclaim": {"nodefs.available": "5%"},
        }
    )
    assert found == (
        Threshold("memory.available", "100Mi"),
        Threshold("nodefs.available", "10%", 0, "5%"),
        Threshold("memory.available", "1Gi", 90),
    )
    assert found[1].limit(1000) == 100
    assert [t.signal for t in thresholds.parse({})] == list(thresholds.DEFAULT_HARD)


@pytest.mark.parametrize(
    ("config", "why"),
    [
        ({"eviction_hard": {"cpu.available": "1"}}, "unknown eviction signal 'cpu.available'"),
        ({"eviction_hard": {"memory.available": "much"}}, "eviction threshold of memory.available"),
        ({"eviction_soft": {"memory.available": "1Gi"}}, "needs a grace period"),
    ],
)
def test_invalid_thresholds_are_reported(config: dict[str, Any], why: str) -> None:
    with pytest.raises(ValueError, match=why):
        thresholds.parse(config)


def test_a_threshold_clears_only_after_the_minimum_reclaim() -> None:
    limit = Threshold("nodefs.available", "100", 0, "50")
    assert limit.is_met(SignalValue(99, 1000), before=False)
    assert limit.is_met(SignalValue(149, 1000), before=True)
    assert not limit.is_met(SignalValue(150, 1000), before=True)
    assert not limit.is_met(SignalValue(100, 1000), before=False)


def test_soft_thresholds_wait_and_conditions_stay_for_a_while() -> None:
    soft = Threshold("memory.available", "100", 30)
    pressure = Pressure().after({"memory.available": SignalValue(99, 1000)}, [soft], 0)
    assert pressure.conditions(0, 300) == {"MemoryPressure"}
    assert pressure.due(29) is None
    pressure = pressure.after({"memory.available": SignalValue(99, 1000)}, [soft], 30)
    assert pressure.due(30) == soft
    pressure = pressure.after({"memory.available": SignalValue(500, 1000)}, [soft], 40)
    assert pressure.due(40) is None
    assert pressure.conditions(40, 300) == {"MemoryPressure"}
    assert pressure.conditions(330, 300) == frozenset()


def test_memory_takes_precedence_and_unobserved_signals_are_not_met() -> None:
    hard = [Threshold("pid.available", "10"), Threshold("memory.available", "10")]
    low = SignalValue(1, 100)
    both = Pressure().after({"memory.available": low, "pid.available": low}, hard, 0)
    assert both.due(0) == hard[1]
    assert both.conditions(0, 0) == {"MemoryPressure", "PIDPressure"}
    assert Pressure().after({"pid.available": low}, hard, 0).due(0) == hard[0]


def candidate(of: dict[str, Any], memory: int = 0, pids: int = 0) -> ranking.Candidate:
    usage = {"main": Usage(working_set_bytes=memory, processes=pids)}
    return measurements.candidate(of, usage, DiskFootprint(), {})


def test_pods_over_their_requests_are_evicted_first_then_low_priority() -> None:
    within = candidate(pod("within", {"memory": "100Mi"}, priority=-5), 90 * MIB)
    little = candidate(pod("little", {"memory": "100Mi"}), 101 * MIB)
    much = candidate(pod("much"), 50 * MIB)
    important = candidate(pod("important", priority=1000), 900 * MIB)
    order = ranking.ranked([within, important, little, much], "memory")
    assert [c.pod["metadata"]["name"] for c in order] == ["much", "little", "important", "within"]
    both = [candidate(pod("few"), pids=2), candidate(pod("many"), pids=9)]
    by_pids = ranking.ranked(both, "pids")
    assert by_pids[0].pod["metadata"]["name"] == "many"


def test_static_and_system_critical_pods_are_not_evicted() -> None:
    assert not ranking.is_critical(pod("a", priority=1000))
    assert ranking.is_critical(pod("a", priority=ranking.CRITICAL_PRIORITY))
    static = pod("a")
    static["metadata"]["annotations"] = {"kubernetes.io/config.source": "file"}
    assert ranking.is_critical(static)


def test_an_evicted_pod_has_the_reason_in_its_status() -> None:
    found = SignalValue(50 * MIB, 1024 * MIB)
    text = ranking.message(
        candidate(pod("a", {"memory": "1Mi"}), 10 * MIB),
        Threshold("memory.available", "100Mi"),
        found,
    )
    assert text == (
        "The node was low on resource: memory. Threshold quantity: 100Mi, available: 50Mi. "
        "Container main was using 10Mi, request is 1Mi, has larger consumption of memory. "
    )


def test_disk_limits_apply_to_volumes_pods_and_containers() -> None:
    scratch = {"volumes": [{"name": "v", "emptyDir": {"sizeLimit": "1Mi"}}]}
    used = DiskUsage({"v": 2 * MIB}, {"main": 0})
    assert local_storage.violation(pod("a", **scratch), used) == (
        "emptydirfs.limit",
        'Usage of EmptyDir volume "v" exceeds the limit "1Mi". ',
    )
    limited = pod("a", limits={"ephemeral-storage": "1Mi"}, volumes=[{"name": "v", "emptyDir": {}}])
    signal, text = local_storage.violation(limited, used)
    assert signal == "ephemeralpodfs.limit"
    assert "total limit of containers 1Mi" in text
    other = {"name": "other"}
    limited["spec"]["containers"].append(other)
    assert local_storage.violation(limited, used) == (signal, text)
    assert local_storage.violation(limited, used, is_inherited=True) == ("", "")
    other["resources"] = {"limits": {"ephemeral-storage": "9Mi"}}
    used = DiskUsage({}, {"main": 2 * MIB})
    assert local_storage.violation(limited, used) == (
        "ephemeralcontainerfs.limit",
        'Container main exceeded its local ephemeral storage limit "1Mi". ',
    )
    assert local_storage.violation(pod("a"), used) == ("", "")


def test_directory_usage_counts_blocks_and_each_file_once(tmp_path: Path) -> None:
    (tmp_path / "sub").mkdir()
    (tmp_path / "sub" / "a").write_bytes(b"x" * MIB)
    os.link(tmp_path / "sub" / "a", tmp_path / "b")
    with open(tmp_path / "sparse", "wb") as file:
        file.truncate(64 * MIB)
    taken = disk.of_folder(str(tmp_path))
    assert MIB <= taken.size_bytes < 2 * MIB
    assert taken.inodes == 3
    assert disk.of_folder(str(tmp_path / "none")) == DiskFootprint()


def test_the_hosts_file_counts_against_the_pods_storage_limit(tmp_path: Path) -> None:
    container = {"name": "c", "resources": {"limits": {"ephemeral-storage": "1Mi"}}}
    writer = {"metadata": {"uid": "u"}, "spec": {"containers": [container]}}
    (tmp_path / "pods/u/etc").mkdir(parents=True)
    (tmp_path / "pods/u/etc/hosts").write_bytes(os.urandom(2 * MIB))
    used = measurements.disk_usage(measurements.volumes(str(tmp_path), writer), {})
    assert local_storage.violation(writer, used)[0] == "ephemeralpodfs.limit"


def test_signals_are_read_from_the_host(tmp_path: Path) -> None:
    found = measurements.signals(str(tmp_path))
    assert {"memory.available", "pid.available", "nodefs.available"} <= found.keys()
    assert all(0 < each.available <= each.capacity for each in found.values())


def test_allocatable_excludes_reservations_and_eviction_thresholds() -> None:
    capacity = {"cpu": "2", "memory": "1Gi", "pods": "110", "ephemeral-storage": "100Gi"}
    hard = thresholds.parse({})
    kept = thresholds.kept_free(hard, capacity)
    found = host_info.allocatable(capacity, [{"cpu": "100m", "memory": "24Mi"}, kept])
    assert found["cpu"] == "1900m"
    assert found["memory"] == "921600Ki"
    assert found["ephemeral-storage"] == f"{98 << 20}Ki"
    assert found["pods"] == "110"


def test_the_node_reports_pressure_with_its_transition_time() -> None:
    def status(old: Any, now_s: float, pressure: Any) -> Any:
        values = {"name": "n", "ips": ["1.2.3.4"], "port": 1, "capacity": {}, "runtime": "r"}
        found = node_object.status(old, **values, info={}, now_s=now_s, pressure=pressure)
        return {c["type"]: c for c in found["conditions"]}, {"status": found}

    first, old = status({}, 0, ())
    second, _ = status(old, 60, {"MemoryPressure"})
    assert [first["MemoryPressure"]["status"], second["MemoryPressure"]["status"]] == [
        "False",
        "True",
    ]
    assert second["MemoryPressure"]["reason"] == "KubeletHasInsufficientMemory"
    since = {name: c["lastTransitionTime"] for name, c in second.items()}
    assert since["MemoryPressure"] > since["DiskPressure"] == since["Ready"]


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({}, 50),
        ({"RAY_memory_usage_threshold": "0.8"}, 200),
        ({"RAY_min_memory_free_bytes": "10"}, 10),
        ({"RAY_min_memory_free_bytes": "500"}, 50),
        ({"RAY_memory_monitor_refresh_ms": "0"}, None),
    ],
)
def test_rays_threshold_is_the_later_of_its_two_settings(
    settings: dict[str, str], expected: int | None
) -> None:
    assert ray_memory.kept_free_bytes(1000, settings | {"RAY_RAYLET_PID": "1"}) == expected
    assert ray_memory.kept_free_bytes(1000, settings) is None


def test_pods_within_their_requests_are_not_evicted_for_the_memory_of_ray_tasks() -> None:
    modest = [candidate(pod("db", {"memory": "8Gi"}), 4 << 30), candidate(pod("web"), 1 << 20)]
    assert not ray_margin.are_to_blame(modest)
    assert ray_margin.are_to_blame([*modest, candidate(pod("greedy"), 1 << 30)])
