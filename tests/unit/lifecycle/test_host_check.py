"""The host check that `up`, `status`, `doctor` and the dashboard share."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from cluster.kubelet.eviction import thresholds
from cluster.kubelet.eviction.thresholds import SignalValue
from cluster.lifecycle import host_check
from cluster.lifecycle.directory import clusters, kubeconfig
from cluster.lifecycle.host_check import GIB, HostState
from cluster.pki import KeyPair


def disk(free_gib: float, total_gib: int = 500, inodes: int = 500_000) -> dict[str, SignalValue]:
    space = SignalValue(int(free_gib * GIB), total_gib * GIB)
    free_inodes = SignalValue(inodes, 30_000_000)
    return {"nodefs.available": space, "imagefs.available": space, "nodefs.inodesFree": free_inodes}


HEALTHY = HostState(
    directory=Path("/data"),
    disk_signals=disk(22),
    cpu_wait_percent=5.0,
    load_per_cpu=0.5,
    proxies={},
    api_host="127.0.0.1",
)
PROXIES = {"https": "http://me:hunter2@proxy.example", "no": "localhost, 127.0.0.1"}


def warnings(kubelet=None, **changes) -> list[str]:
    findings = host_check.evaluate(replace(HEALTHY, **changes), thresholds.parse(kubelet or {}))
    return [str(each) for each in findings if each.level != "ok"]


def test_22_gib_on_a_large_disk_are_enough_unless_a_threshold_says_otherwise():
    assert warnings() == []
    (warning,) = warnings({"eviction_hard": {"nodefs.available": "5%"}})
    assert "only 22.0 GiB are free in /data; below 25.0 GiB, nodes evict pods" in warning


def test_the_usual_no_proxy_and_load_without_cpu_wait_cause_no_warning():
    assert warnings(proxies=PROXIES, load_per_cpu=9.0) == []


@pytest.mark.parametrize(
    ("changes", "text"),
    [
        ({"disk_signals": disk(3)}, "below 2.0 GiB, nodes will evict pods"),
        ({"disk_signals": disk(1.9)}, "below 2.0 GiB, nodes evict pods"),
        ({"disk_signals": disk(0.4, 10)}, "below 512 MiB, nodes evict pods"),
        ({"disk_signals": disk(3, inodes=7)}, "below 100,000 inodes, nodes evict pods"),
        ({"cpu_wait_percent": 90.0}, "wait for a CPU 90 % of the time"),
        ({"cpu_wait_percent": None, "load_per_cpu": 3.0}, "3.0 per CPU"),
        ({"proxies": PROXIES, "api_host": "10.0.0.1"}, "NO_PROXY='localhost,127.0.0.1,10.0.0.1'"),
    ],
)
def test_a_problem_of_the_host_is_named(changes, text):
    (warning,) = warnings(**changes)
    assert text in warning
    assert "hunter2" not in warning


@pytest.mark.parametrize("averages", ["avg10=95.00 avg60=20.00", "avg10=20.00 avg60=95.00"])
def test_only_a_lasting_and_current_cpu_wait_counts(averages):
    pressure = f"some {averages} avg300=1.00 total=9\nfull avg10=0.00 avg60=0.00 total=0\n"
    assert host_check.parse_cpu_wait(pressure) == 20


def test_a_cluster_is_checked_with_its_own_thresholds_and_address(monkeypatch):
    cluster = clusters.create("one", kubelet={"eviction_hard": {"nodefs.available": "1Ei"}})
    config = kubeconfig.build("one", "https://10.0.0.1:6443", b"", KeyPair(b"", b""))
    kubeconfig.write(Path(cluster.path("kubeconfig")), config)
    for scheme, value in PROXIES.items():
        monkeypatch.setenv(f"{scheme}_proxy", value)
    assert {"disk", "proxy"} <= {each.subject for each in host_check.warnings(cluster)}
