"""Exclusive CPUs for containers."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest
from kubelet_rig import Rig, run

from cluster.engine.interface.containers import Container, Resources
from cluster.kubelet.cpus import allocation, numa
from cluster.kubelet.cpus.enforcement import CpuEnforcement
from cluster.kubelet.cpus.manager import CpuManager, topology
from cluster.kubelet.cpus.settings import CpuSettings

TWO_SOCKETS = {n: (n % 4 // 2, n % 2) for n in range(8)}
"""Two sockets with two cores of two threads each. CPUs 0 and 4 share a core."""


def pod(uid: str, *cpus: str, **more: Any) -> dict[str, Any]:
    containers = [container(f"c{number}", each) for number, each in enumerate(cpus)]
    return {"metadata": {"uid": uid}, "spec": {"containers": containers, **more}}


def container(name: str, cpu: str, **more: Any) -> dict[str, Any]:
    amounts = {"cpu": cpu, "memory": "1Gi"}
    return {"name": name, "resources": {"limits": amounts, "requests": amounts}, **more}


def manager(folder: Path, reserved: int = 1, **options: Any) -> CpuManager:
    more = {name.replace("_", "-"): value for name, value in options.items()}
    return CpuManager(str(folder), TWO_SOCKETS, CpuSettings("static", more), reserved)


@pytest.mark.parametrize(
    ("free", "count", "chosen"),
    [(range(8), 4, "0-1,4-5"), (range(8), 2, "0,4"), (range(8), 3, "0-1,4"),
     ({1, 2, 3, 5, 6}, 1, "3"), ({1, 2, 3, 5, 6}, 2, "2,6"), ({1, 2}, 3, None)],
)  # fmt: skip
def test_whole_cores_of_few_sockets_are_taken_first(
    free: Any, count: int, chosen: str | None
) -> None:
    found = allocation.take(TWO_SOCKETS, frozenset(free), count)
    assert (None if found is None else allocation.write(found)) == chosen


def test_cpu_lists_use_the_kernel_format() -> None:
    for text in ("", "0", "0-3", "0-1,4,6-8"):
        assert allocation.write(allocation.parse(text + "\n")) == text


def test_guaranteed_containers_get_exclusive_cpus_and_others_share(
    tmp_path: Path,
) -> None:
    cpus = manager(tmp_path)
    assert cpus.refusal(pod("a", "2", "500m")) is None
    wanted = Resources(cpu_limit_milli=2000)
    own = cpus.given("a", "c0", wanted)
    assert (own.cpus, own.cpu_limit_milli) == ("2,6", 0)
    assert cpus.given("a", "c1", wanted) == Resources(cpu_limit_milli=2000, cpus="0-1,3-5,7")
    burstable = {"containers": [{"name": "c", "resources": {"requests": {"cpu": "2"}}}]}
    assert cpus.refusal({"metadata": {"uid": "b"}, "spec": burstable}) is None
    assert not cpus.has_own("b")
    assert manager(tmp_path).of("a", "c0") == {2, 6}, "after a restart"
    cpus.take_back("a")
    assert allocation.write(cpus.shared) == "0-7"


def test_init_containers_reuse_the_cpus_of_app_containers(tmp_path: Path) -> None:
    cpus = manager(tmp_path)
    steps = [container("step", "3"), container("sidecar", "1", restartPolicy="Always")]
    assert cpus.refusal(pod("a", "2", initContainers=steps)) is None
    assert cpus.of("a", "c0") | cpus.of("a", "sidecar") == cpus.of("a", "step")
    assert len(cpus.of("a", "step")) == 3


def test_a_pod_without_enough_cpus_is_rejected_with_the_upstream_message(
    tmp_path: Path,
) -> None:
    cpus = manager(tmp_path, full_pcpus_only="true", strict_cpu_reservation=True)
    assert cpus.refusal(pod("odd", "3")) == (
        "SMTAlignmentError",
        "SMT Alignment Error: requested 3 cpus not multiple cpus per core = 2",
    )
    assert cpus.refusal(pod("a", "6")) is None
    reason, text = cpus.refusal(pod("b", "2")) or ("", "")
    assert reason == "UnexpectedAdmissionError"
    assert "not enough cpus available to satisfy request: requested=2, available=0" in text
    assert cpus.shared == {4}, "not what is reserved, as the option says"


@pytest.mark.parametrize(
    "wrong",
    [{"policy": "fast"}, {"options": {"distribute-cpus-across-numa": "true"}}, {"reserved": "a"}],
)
def test_invalid_settings_are_rejected(wrong: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=r"cpuManager|invalid literal"):
        CpuSettings(**wrong)


def test_pods_can_be_aligned_where_there_is_one_numa_node(tmp_path: Path) -> None:
    (tmp_path / "node0").mkdir()
    (tmp_path / "possible").touch()
    numa.check("single-numa-node", str(tmp_path))
    (tmp_path / "node1").mkdir()
    numa.check("none", str(tmp_path))
    with pytest.raises(ValueError, match="this host has 2 NUMA nodes"):
        numa.check("restricted", str(tmp_path))


def test_running_containers_give_up_newly_reserved_cpus(tmp_path: Path) -> None:
    class Runtime:
        changed: list[tuple[str, str]] = []  # noqa: RUF012 - of the one test

        def containers(self, uid: str) -> list[Container]:
            return [Container(uid, "c0", 0, f"{uid}-id", "", True)]

        async def resize(self, container_id: str, wanted: Resources) -> None:
            self.changed.append((container_id, wanted.cpus))

    cpus, pods, runtime = manager(tmp_path), [pod("a", "500m")], Runtime()
    given = lambda p, c: cpus.given(p["metadata"]["uid"], c["name"], Resources())  # noqa: E731
    clock: Any = None
    enforcement = CpuEnforcement(clock, runtime, lambda: pods, given)  # type: ignore[arg-type]
    asyncio.run(enforcement.once())
    asyncio.run(enforcement.once())
    cpus.refusal(pod("b", "2"))
    asyncio.run(enforcement.once())
    assert runtime.changed == [("a-id", "0-7"), ("a-id", "0-1,3-5,7")]


@pytest.mark.needs("mounts", "cgroups", "two-cpus")
def test_the_kernel_pins_a_pod_to_its_cpus(rig: Rig) -> None:
    places = sorted(topology())
    static = {"policy": "static", "reserved": str(places[0])}

    def runs_on(name: str) -> str:
        """Return the CPU set that the container currently sees."""
        found = rig.kubelet._runtime.containers(rig.pod(name)["metadata"]["uid"])
        lines = Path(found[0].log_path).read_text().splitlines() if found else []
        return lines[-1].split()[-1] if lines else ""

    async def test() -> None:
        show = "while :; do grep Cpus_allowed_list /proc/self/status; sleep 0.1; done"
        rig.create("shares", "sh", "-c", show)
        await rig.until(lambda: runs_on("shares") == allocation.write(places))
        own = {"resources": container("", "1")["resources"]}
        rig.create("alone", "sh", "-c", show, container=own)
        await rig.until(lambda: runs_on("alone").isdecimal())
        alone = int(runs_on("alone"))
        assert alone != places[0]
        uid = rig.pod("alone")["metadata"]["uid"]
        groups = rig.kubelet._node.groups
        if groups is not None and groups.tree.version == 1:
            quota = Path(groups.tree.roots["cpu"], groups.path(uid), "cpu.cfs_quota_us")
            assert quota.read_text() == "-1\n"
        await rig.until(lambda: runs_on("shares") == allocation.write({*places} - {alone}))

    run(rig, test, cpu_manager=static, cgroups=True)
