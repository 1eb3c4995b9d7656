"""The faults that can be injected into any component.

They affect the component's process, clock, network, disk or host.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import resource
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial

from actors import process_files, process_names, syscalls
from actors.injection import CPU_USED, REPLY_S, Fault, Injection, Undo, emulated_host, ray_daemons
from actors.injection.disk import DiskFault, DiskFaults
from actors.injection.links import LinkFaults, LinkRule
from actors.seams import Seams

TICK_S = 0.02


def faults(seams: Seams) -> dict[str, Fault]:
    return {
        "links": Fault(partial(_links, seams)),
        "clock": Fault(partial(_clock, seams)),
        "disk": Fault(_disk),
        "pause": Fault(_pause),
        "cpu": Fault(_cpu),
        "memory": Fault(_memory),
        "descriptors": Fault(_descriptors),
        **host_faults(),
    }


def host_faults() -> dict[str, Fault]:
    """Return the faults that act on Ray's daemons or on the whole host."""
    return {
        "raylet": Fault(_raylet),
        "ray-head": Fault(_ray_head, check=_check_ray_head),
        **emulated_host.faults(),
    }


def _links(seams: Seams, injection: Injection) -> Undo:
    """Impair this process's connections to the addresses in the injection's `to` setting.

    The injection's other settings are passed to `LinkRule`.
    """
    values = dict(injection.settings)
    addresses = frozenset(_address(text) for text in values.pop("to"))
    return LinkFaults.of(seams.network).add(LinkRule(addresses, injection.observed, **values))


def _address(text: str) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    return host, int(port)


def _disk(injection: Injection) -> Undo:
    """Inject a disk fault. The settings are the fields of `DiskFault`."""
    return DiskFaults.of_process().add(DiskFault(injection.observed, **injection.settings))


def _clock(seams: Seams, injection: Injection) -> Undo:
    """Skew the wall clock by the settings `ahead_s` (an offset) and `drift` (a relative rate
    error).
    """
    ahead_s, drift = float(injection.settings["ahead_s"]), float(injection.settings.get("drift", 0))
    clock, begun_s = seams.clock, time.monotonic()

    def wall() -> float:
        return time.time() + ahead_s + drift * (time.monotonic() - begun_s)

    def measure() -> None:
        injection.observed["seconds of clock offset"] = round(abs(clock.wall() - time.time()), 3)

    def undo() -> None:
        if vars(clock).get("wall") is wall:
            del vars(clock)["wall"]

    setattr(clock, "wall", wall)  # noqa: B010 - shadows the method
    injection.measure = measure
    return undo


def _pause(injection: Injection) -> Undo:
    """Pause this process, using a detached process that sends SIGSTOP and later SIGCONT.

    To end the pause early, call `resume`.
    """
    group = suspend(os.getpid(), REPLY_S, injection.for_s)
    loop, begun_s = asyncio.get_running_loop(), time.monotonic()
    last_tick_s, longest_gap_s = begun_s, 0.0
    timer: asyncio.TimerHandle

    def measure() -> None:
        nonlocal last_tick_s, longest_gap_s
        now_s = time.monotonic()
        last_tick_s, longest_gap_s = now_s, max(longest_gap_s, now_s - last_tick_s)
        if longest_gap_s >= min(injection.for_s * 0.9, 1.0):
            injection.observed["seconds without running"] = round(longest_gap_s, 2)

    def tick() -> None:
        nonlocal timer
        measure()
        timer = loop.call_later(TICK_S, tick)

    async def undo() -> None:
        # A short pause may not have begun yet. An early end must not leave a late SIGCONT behind.
        if time.monotonic() - begun_s >= injection.for_s:
            await asyncio.sleep(2 * REPLY_S)
        group.kill()
        timer.cancel()

    timer = loop.call_later(TICK_S, tick)
    injection.measure = measure
    return undo


def suspend(pid: int, after_s: float, for_s: float, mark: str = "") -> ProcessGroup:
    """Start a process that stops `pid`, and continues it after `for_s` or on SIGTERM."""
    steps = f"sleep {after_s}; kill -STOP $0; sleep $1; kill -CONT $0"
    script = f"trap 'kill -CONT $0; exit' TERM; {steps}"
    return _detach(["timeout", str(for_s + 60), "sh", "-c", script, str(pid), str(for_s), mark])


def resume(pid: int) -> bool:
    """Resume a paused component on this host, and return whether it was paused."""
    try:
        is_paused = process_names.is_component(pid) and process_files.stat(pid).state == "T"
        if is_paused:
            os.kill(pid, signal.SIGCONT)
    except OSError:
        return False
    return is_paused


def _cpu(injection: Injection) -> Undo:
    """Load the host's CPU with busy loops. The setting `processes` gives their number."""
    script = 'i=0; while [ $i -lt "$0" ]; do while :; do :; done & i=$((i+1)); done; wait'
    group = _beside(["sh", "-c", script, str(int(injection.settings["processes"]))], injection)

    def used_s(stat: process_files.Stat) -> float:
        return stat.cpu_ticks / os.sysconf("SC_CLK_TCK")

    injection.measure = partial(_record_peak, injection, CPU_USED, group, used_s)
    return group.kill


def _memory(injection: Injection) -> Undo:
    """Start a process that allocates the number of bytes given in the fault's `bytes` setting."""
    script = "import sys, time; held = b'x' * int(sys.argv[1]); time.sleep(1e6)"
    size = str(int(injection.settings["bytes"]))
    group = _beside([sys.executable, "-c", script, size], injection)

    def resident_mib(stat: process_files.Stat) -> float:
        return stat.resident_pages * resource.getpagesize() / 2**20

    injection.measure = partial(_record_peak, injection, "MiB held", group, resident_mib)
    return group.kill


def _record_peak(
    injection: Injection,
    what: str,
    group: ProcessGroup,
    value: Callable[[process_files.Stat], float],
) -> None:
    total = round(sum(map(value, group.members())), 2)
    injection.observed[what] = max(injection.observed[what], total)


def _descriptors(injection: Injection) -> Undo:
    """Lower the file descriptor limit, so that the process cannot open more files or
    connections.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    os.close(lowest_free := os.dup(0))
    resource.setrlimit(resource.RLIMIT_NOFILE, (lowest_free, hard))
    try:
        os.close(os.dup(0))
    except OSError as error:
        injection.observed["test opens refused"] += error.errno == errno.EMFILE
    return lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def _raylet(injection: Injection) -> Undo:
    """Kill the component's raylet, and with it all components on the host."""
    ray_daemons.kill_raylet(injection.for_s, injection.settings.get("end_file", ""))
    return _nothing


def _check_ray_head(_injection: Injection) -> None:
    ray_daemons.local_head()


def _ray_head(injection: Injection) -> Undo:
    head = ray_daemons.local_head()
    ray_daemons.kill(head, injection.for_s, injection.settings.get("end_file", ""))

    def measure() -> None:
        injection.observed["Ray heads exited"] = int(not head.is_running())

    injection.measure = measure
    return _nothing


def _nothing() -> None:
    """Do nothing. This serves as the undo callback if another process removes the fault."""


def _beside(command: list[str], injection: Injection) -> ProcessGroup:
    """Run a command for the duration of a fault, without the control plane's raised CPU
    priority.
    """
    own = os.getpriority(os.PRIO_PROCESS, 0)
    limit = ["timeout", "--kill-after=1", str(injection.for_s + REPLY_S)]
    return _detach(["nice", "-n", str(max(0, -own)), *limit, *command])


def _detach(command: list[str]) -> ProcessGroup:
    """Start a command that outlives this process.

    The command must create its own process group, as `timeout` does.
    """
    shell = ["sh", "-c", '"$@" >/dev/null 2>&1 & echo $!', "sh", *command]
    started = subprocess.run(shell, check=True, start_new_session=True, stdout=subprocess.PIPE)
    return ProcessGroup(int(started.stdout))


class ProcessGroup:
    """A detached process with its children."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        try:
            self._handle: int | None = syscalls.pidfd_open(pid)  # The pid may be reused later.
        except ProcessLookupError:
            self._handle = None

    def members(self) -> Iterator[process_files.Stat]:
        """Yield the state of each process in the group, except the group leader."""
        for name in filter(str.isdigit, os.listdir("/proc")):
            with contextlib.suppress(OSError):
                stat = process_files.stat(name)
                if stat.group == self._pid != int(name):
                    yield stat

    def kill(self) -> None:
        """Terminate the process group. SIGTERM goes to the leader, `timeout`, which forwards it."""
        if self._handle is not None:
            with contextlib.suppress(ProcessLookupError):
                syscalls.pidfd_send_signal(self._handle, signal.SIGTERM)
            os.close(self._handle)
            self._handle = None
