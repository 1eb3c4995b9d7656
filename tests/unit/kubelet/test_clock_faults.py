"""Clock offsets, as the processes of a container read them."""

from __future__ import annotations

import os
import signal
import time

import pytest
from fault_rig import RUNTIMES, FaultyPod, with_pod
from kubelet_rig import Rig
from patience import comes_true

pytestmark = pytest.mark.needs("mounts", "x86-64", "cgroups")
DAY_S = 86400
SHIFTED = "clock readings shifted"
BUSY_READER = """
import ctypes, threading, time
libc, value = ctypes.CDLL(None), (ctypes.c_long * 2)()
libc.time.restype = ctypes.c_long
def spin():
    while True:
        libc.time(None), time.time()
for _ in range(2):
    threading.Thread(target=spin).start()
while True:
    libc.gettimeofday(value, None)
    print(time.time(), libc.time(None), value[0], time.monotonic(), flush=True)
    libc.usleep(20000)
"""


async def shows(pod: FaultyPod, *days: int) -> None:
    """Wait until the container prints times with these offsets. The fourth one is monotonic."""
    lines = len(pod.log())

    def has_offsets() -> bool:
        own = (time.time(), time.time(), time.time(), time.monotonic())
        read = zip(pod.log()[lines:][-1].split(), own, strict=False)
        assert tuple(round((float(theirs) - ours) / DAY_S) for theirs, ours in read) == days
        return True

    await comes_true(has_offsets)


def test_a_running_program_reads_the_sum_of_the_offsets_of_each_clock(rig: Rig) -> None:
    async def test(pod: FaultyPod) -> None:
        await pod.create("python3", "-c", BUSY_READER)
        await shows(pod, 0, 0, 0, 0)
        back = await pod.inject("pod-clock", ahead_s=-3.0 * DAY_S, clock_ids=["CLOCK_REALTIME"])
        await shows(pod, -3, -3, -3, 0)
        await pod.observes(back, SHIFTED)
        both = ["CLOCK_REALTIME", "CLOCK_MONOTONIC"]
        ahead = await pod.inject("pod-clock", ahead_s=10.0 * DAY_S, clock_ids=both)
        unread = await pod.inject("pod-clock", ahead_s=DAY_S, clock_ids=["CLOCK_BOOTTIME"])
        await shows(pod, 7, 7, 7, 10)
        await pod.heal(back)
        await shows(pod, 10, 10, 10, 10)
        await pod.observes(ahead, SHIFTED)
        assert await pod.evidence(unread) == {}
        os.kill(*pod.helpers(), signal.SIGKILL)
        await shows(pod, 0, 0, 0, 0)
        assert pod.container().attempt == 0

    with_pod(rig, test)


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_new_programs_and_restarted_containers_get_the_offset(rig: Rig, runtime: str) -> None:
    async def test(pod: FaultyPod) -> None:
        await pod.create("sh", "-c", "while :; do /bin/date +%s; sleep 0.02; done")
        fault = await pod.inject("pod-clock", ahead_s=2.0 * DAY_S)
        await shows(pod, 2)
        await pod.observes(fault, SHIFTED)
        await pod.inject("container-kill", 0)
        await comes_true(lambda: pod.container().attempt == 1)
        await shows(pod, 2)
        await pod.heal(fault)
        await shows(pod, 0)
        await pod.inject("pod-pause")
        await pod.inject("pod-clock", ahead_s=DAY_S)
        await pod.delete()

    with_pod(rig, test, runtime)


def test_a_program_that_reads_no_clock_gives_no_evidence_and_still_gets_signals(rig: Rig) -> None:
    async def test(pod: FaultyPod) -> None:
        script = (
            "import signal; signal.signal(15, lambda *_: print('TERM', flush=True)); "
            "print('waiting', flush=True); [signal.pause() for _ in range(9)]"
        )
        await pod.create("python3", "-c", script)
        await comes_true(pod.log)
        await pod.refuses(
            "unknown clock 'REALTIME'", "pod-clock", ahead_s=1, clock_ids=["REALTIME"]
        )
        await pod.refuses("the offset is 0", "pod-clock", ahead_s=0)
        fault = await pod.inject("pod-clock", ahead_s=DAY_S)
        await pod.inject("pod-cpu", processes=1, load=0.1)  # Its worker reads clocks.
        await rig.kubelet._runtime.signal(pod.container().container_id)
        await comes_true(lambda: pod.log() == ["waiting", "TERM"])
        await pod.heal(fault)
        assert await pod.evidence(fault) == {}

    with_pod(rig, test)
