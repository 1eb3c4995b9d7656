"""Faults that stop or stress containers, as the containers experience them."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from fault_rig import RUNTIMES, FaultyPod, with_pod
from kubelet_rig import Rig
from patience import comes_true, eventually

from cluster.kubelet.faults.helpers.freezer import Freezer

pytestmark = pytest.mark.needs("mounts", "cgroups")
TICKING = ("sh", "-c", "while :; do echo tick; sleep 0.02; done")
CGROUP = "cd /sys/fs/cgroup; cat {} {} 2>/dev/null"


async def is_silent(pod: FaultyPod) -> bool:
    lines = len(pod.log())
    await asyncio.sleep(0.3)
    return len(pod.log()) == lines


async def ticks(pod: FaultyPod) -> None:
    lines = len(pod.log())
    await comes_true(lambda: len(pod.log()) > lines, "the container runs")


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_only_the_selected_container_is_killed_and_restarts(rig: Rig, runtime: str) -> None:
    async def test(pod: FaultyPod) -> None:
        await pod.create(others=["other"])
        kill = await pod.inject("container-kill", 0, containers=["main"])
        await pod.observes(kill, "containers exited")
        await comes_true(lambda: pod.status()["restartCount"] == 1 and pod.status()["ready"])
        assert pod.status()["lastState"]["terminated"]["exitCode"] == 137
        assert pod.status(1)["restartCount"] == 0

    with_pod(rig, test, runtime)


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_a_failed_pod_stays_down_until_the_last_fault_ends(rig: Rig, runtime: str) -> None:
    async def test(pod: FaultyPod) -> None:
        await pod.create(*TICKING)
        await pod.inject("container-kill", 0)  # The next restart would wait for the back-off.
        await comes_true(lambda: pod.status()["restartCount"] == 1 and pod.status()["ready"])
        first, second = await pod.inject("pod-failure"), await pod.inject("pod-failure")
        await pod.observes(first, "containers stopped")
        await pod.ready("False")
        await pod.heal(first)
        await comes_true(lambda: is_silent(pod))
        assert pod.status()["state"]["waiting"]["reason"] == "FaultInjected"
        assert rig.pod("target")["status"]["phase"] == "Running"
        await pod.heal(second)
        await pod.ready()
        assert pod.status()["restartCount"] == 2
        await pod.observes(await pod.inject("pod-failure"), "containers stopped")
        await pod.delete()

    with_pod(rig, test, runtime, backoff_initial_s=1000)


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_a_paused_pod_does_not_run_and_can_be_deleted(rig: Rig, runtime: str) -> None:
    async def test(pod: FaultyPod) -> None:
        await pod.create(*TICKING)
        first, second = await pod.inject("pod-pause"), await pod.inject("pod-pause")
        await pod.observes(second, "processes frozen")
        await pod.heal(first)
        await comes_true(lambda: is_silent(pod))
        await pod.heal(second)
        await ticks(pod)
        await pod.observes(await pod.inject("pod-pause"), "processes frozen")
        await pod.inject("pod-cpu", processes=1, load=0.1)
        await pod.delete()
        await pod.nothing_is_left()

    with_pod(rig, test, runtime)


def test_a_freeze_that_stays_incomplete_is_repeated(tmp_path: Path) -> None:
    state = tmp_path / "freezer.state"
    state.touch()
    (tmp_path / "cgroup.procs").write_text("7\n8\n")
    target: Any = SimpleNamespace(record={"freezer": str(tmp_path)}, is_dying=lambda: False)
    freezer = Freezer(target)
    freezer.apply({})
    freezer._unconfirmed = {"pause"}
    state.write_text("FREEZING")
    freezer.tick()
    assert (state.read_text(), freezer.observed) == ("FROZEN", {})
    freezer.tick()
    assert freezer.observed == {"pause": {"processes frozen": 2}}


def test_a_pause_ends_when_its_helper_or_the_kubelet_is_gone(rig: Rig) -> None:
    async def test(pod: FaultyPod) -> None:
        await pod.create(*TICKING)
        await pod.observes(await pod.inject("pod-pause"), "processes frozen")
        os.kill(*pod.helpers(), signal.SIGKILL)
        await pod.nothing_is_left()
        await ticks(pod)
        await comes_true(lambda: "FaultIncomplete" in rig.reasons())

        await pod.observes(await pod.inject("pod-pause"), "processes frozen")
        await rig.kubelet._pod_faults._tasks.stop()  # As in a crash, only the socket is closed.
        await pod.nothing_is_left()
        await ticks(pod)

    with_pod(rig, test)


def test_a_pause_ends_on_time_while_the_kubelet_hangs(rig: Rig) -> None:
    async def test(pod: FaultyPod) -> None:
        await pod.create(*TICKING)
        await pod.inject("pod-pause", 0.5)
        time.sleep(0.4)  # From here on, the kubelet's event loop is blocked.
        lines = len(pod.log())
        eventually(lambda: len(pod.log()) > lines, "the container runs")

    with_pod(rig, test)


def test_the_next_kubelet_ends_a_pause_whose_helper_was_killed_too(rig: Rig) -> None:
    async def test(pod: FaultyPod) -> None:
        await pod.create(*TICKING)
        await pod.observes(await pod.inject("pod-pause"), "processes frozen")
        os.kill(*pod.helpers(), signal.SIGKILL)
        await rig.kubelet._pod_faults._tasks.stop()
        await rig.kubelet.stop()
        await comes_true(lambda: is_silent(pod))
        await rig.start()
        await pod.nothing_is_left()
        await comes_true(pod.container)
        await ticks(pod)

    with_pod(rig, test)


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_cpu_stress_is_charged_to_the_container_and_follows_a_restart(
    rig: Rig, runtime: str
) -> None:
    async def test(pod: FaultyPod) -> None:
        async def used_s() -> float:
            first = (await pod.shell(CGROUP.format("cpuacct/cpuacct.usage", "cpu.stat"))).split()
            return int(first[1]) / 1e6 if first[0] == "usage_usec" else int(first[0]) / 1e9

        async def throttled_periods() -> int:
            words = (await pod.shell(CGROUP.format("cpu.stat", "cpu/cpu.stat"))).split()
            return int(words[words.index("nr_throttled") + 1])

        async def is_throttled() -> bool:
            return await throttled_periods() >= throttled_before + 8

        await pod.create(container={"resources": {"limits": {"cpu": "200m"}}})
        throttled_before = await throttled_periods()
        before_s = await used_s()
        stress = await pod.inject("pod-cpu", processes=2, load=1.0)
        await pod.observes(stress, "CPU seconds used", 0.2)
        assert await used_s() - before_s > 0.15
        await comes_true(is_throttled)
        await pod.inject("container-kill", 0)
        seen_s = (await pod.evidence(stress))["CPU seconds used"]
        await comes_true(lambda: pod.container().attempt == 1)
        await pod.observes(stress, "CPU seconds used", seen_s + 0.3)

    with_pod(rig, test, runtime)


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_memory_stress_counts_against_the_limit(rig: Rig, runtime: str) -> None:
    async def test(pod: FaultyPod) -> None:
        async def used_mib() -> float:
            files = "memory.current", "memory/memory.usage_in_bytes"
            return int(await pod.shell(CGROUP.format(*files))) / 2**20

        async def is_released() -> bool:
            return await used_mib() < 32

        await pod.create(container={"resources": {"limits": {"memory": "128Mi"}}})
        half = await pod.inject("pod-memory", processes=2, bytes=0, share=0.5, oom_score_adj=0)
        await pod.observes(half, "MiB allocated", 64)
        assert 64 <= await used_mib() < 100
        await pod.heal(half)
        await pod.nothing_is_left()
        await comes_true(is_released)
        too_much = await pod.inject("pod-memory", processes=1, bytes=1 << 28, oom_score_adj=1000)
        await pod.observes(too_much, "OOM kills")

    with_pod(rig, test, runtime)


def test_the_stress_processes_themselves_count_against_the_limit(rig: Rig) -> None:
    async def test(pod: FaultyPod) -> None:
        await pod.create(container={"resources": {"limits": {"memory": "32Mi"}}})
        many = await pod.inject("pod-memory", processes=100, bytes=1 << 20, oom_score_adj=1000)
        await pod.observes(many, "OOM kills")
        await pod.heal(many)
        await pod.nothing_is_left()

    with_pod(rig, test)


def test_no_pod_can_fork_while_pids_are_exhausted(rig: Rig) -> None:
    async def test(pod: FaultyPod) -> None:
        await pod.create()
        first, second = await pod.inject("pids"), await pod.inject("pids")
        assert await pod.evidence(first) == {"test forks refused": 1}
        await pod.heal(first)
        assert "forked" not in await pod.shell("(echo forked); :")
        await pod.heal(second)
        assert await pod.shell("(echo forked); :") == "forked"

    with_pod(rig, test)


def test_faults_that_cannot_work_are_refused_with_the_cause(rig: Rig) -> None:
    async def test(pod: FaultyPod) -> None:
        await pod.create(restartPolicy="Never", container={"resources": {"limits": {"cpu": "1"}}})
        await pod.refuses("no container 'mian'; it has: main", "pod-pause", containers=["mian"])
        await pod.refuses("would not start again", "pod-failure")
        await pod.refuses("load must be from", "pod-cpu", load=50)
        await pod.refuses("amount of memory is 0", "pod-memory", bytes=0, share=0)
        for fault in ("pod-cpu", "pod-memory", "pids"):
            await pod.refuses("has no cgroup.*as root", fault, bytes=1)
        await pod.inject("container-kill", dry_run=True)
        assert pod.container().running
        await pod.inject("container-kill", 0)
        await pod.refuses("no selected container .* is running", "container-kill")
        pod.uid = "of-an-earlier-pod"
        await pod.refuses("is not running on node node-1", "container-kill")

    with_pod(rig, test, cgroups=False)


@pytest.mark.more
@pytest.mark.needs("runsc")
def test_a_gvisor_container_can_only_be_killed(rig: Rig) -> None:
    async def test(pod: FaultyPod) -> None:
        await pod.create()
        await pod.refuses("gVisor", "pod-cpu")
        await pod.observes(await pod.inject("container-kill", 0), "containers exited")

    with_pod(rig, test, "runsc")


def test_without_cgroups_a_pause_stops_the_processes_by_signal(rig: Rig) -> None:
    async def test(pod: FaultyPod) -> None:
        await pod.create("sh", "-c", "sleep 100000 & trap 'echo resumed' CONT; echo up; wait; wait")
        await comes_true(pod.log)
        fault = await pod.inject("pod-pause")
        await pod.observes(fault, "processes frozen", 2)
        assert pod.log() == ["up"]
        await pod.heal(fault)
        await comes_true(lambda: "resumed" in pod.log())

    with_pod(rig, test, cgroups=False)


def test_cpu_stress_needs_no_cgroup_in_a_container_without_a_limit(rig: Rig) -> None:
    async def test(pod: FaultyPod) -> None:
        await pod.create()
        await pod.observes(await pod.inject("pod-cpu", load=0.5), "CPU seconds used", 0.01)

    with_pod(rig, test, cgroups=False)
