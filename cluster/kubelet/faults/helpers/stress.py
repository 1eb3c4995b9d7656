"""Runs workers that use CPU or memory in a container's cgroup.

The workers join only the cgroup, so the container cannot see them. The helper itself stays outside
the cgroup, where neither the limits nor the OOM killer affect it. The workers are forked by a
process inside the cgroup, so that their page tables and PIDs count against the limits too.
"""

from __future__ import annotations

import contextlib
import mmap
import os
import signal
import time
from collections.abc import Callable
from typing import NoReturn

from actors.injection import CPU_USED
from cluster.engine.executors.bundle import Json
from cluster.engine.system import linux
from cluster.kubelet.faults.helpers import serving
from cluster.kubelet.faults.helpers.serving import Rules, Target

_PERIOD_S = 0.1
_STEP_BYTES = 1 << 18
_NOBODY = 65534
_EXIT_TIMEOUT_S = 2.0

Report = Callable[[float], None]


def _use_cpu(rule: Json, report: Report) -> NoReturn:
    """Burn CPU for the fraction `load` of each period.

    The amount is measured in CPU time, so contention for the CPU does not reduce the demand.
    """
    begun_s = time.process_time()
    while True:
        period_end_s = time.monotonic() + _PERIOD_S
        quota_end_s = time.process_time() + _PERIOD_S * rule["load"]
        while time.process_time() < quota_end_s:
            sum(range(2000))
        report(time.process_time() - begun_s)
        time.sleep(max(0.0, period_end_s - time.monotonic()))


def _use_memory(rule: Json, report: Report) -> NoReturn:
    held, size = [], -(-rule["bytes"] // rule["processes"])
    for start in range(0, size, _STEP_BYTES):
        held.append(b"x" * min(_STEP_BYTES, size - start))
        report((start + len(held[-1])) / 2**20)
    while True:
        signal.pause()


class _Workers:
    """The worker processes of one stress rule. Each reports its total usage in shared memory."""

    def __init__(self, rule: Json) -> None:
        self.rule = rule
        self.group = 0
        """The workers' process group."""
        self._totals = memoryview(mmap.mmap(-1, 8 * rule["processes"])).cast("d")
        self._reported = 0.0

    def start(self, members: list[str]) -> None:
        errors, theirs = os.pipe()
        with open(errors, "rb") as failures:
            try:
                if (pid := os.fork()) == 0:
                    self._spawn(members, theirs)
                self.group = pid
            finally:
                os.close(theirs)
            if failure := failures.readline():
                raise OSError(f"failed to start a stress process: {failure.decode().strip()}")

    def _spawn(self, members: list[str], errors: int) -> NoReturn:
        """Join the cgroup, fork as many of the workers as its limits allow, and exit."""
        helper, spawner = os.getppid(), os.getpid()
        try:
            os.setpgid(0, 0)
            _enter(members, self.rule.get("oom_score_adj"), errors)
            for index in range(self.rule["processes"]):
                if os.fork() == 0:
                    self._work(index, helper, spawner)
        except OSError as error:
            os.write(errors, f"{error}\n".encode())
        finally:
            os._exit(1)

    def _work(self, index: int, helper: int, spawner: int) -> NoReturn:
        def report(total: float) -> None:
            self._totals[index] = total

        while os.getppid() == spawner:  # The helper adopts the workers.
            time.sleep(_PERIOD_S / 2)
        _exit_with(helper)
        (_use_memory if "bytes" in self.rule else _use_cpu)(self.rule, report)

    def take_increase(self) -> float:
        before, self._reported = self._reported, sum(self._totals)
        return self._reported - before


def _enter(members: list[str], oom_score_adj: int | None, errors: int) -> None:
    """Drop the kubelet's priority and privileges, and join the cgroup."""
    parent = os.getppid()
    linux.close_files_except(errors)
    os.close(0)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    os.nice(max(0, -os.nice(0)))
    with open("/proc/self/oom_score_adj", "w", encoding="utf-8") as file:
        file.write(str(1000 if oom_score_adj is None else oom_score_adj))
    cgroups = [os.open(path, os.O_WRONLY) for path in members]
    linux.prctl(linux.PR_SET_PDEATHSIG, signal.SIGKILL)
    # The parent must not wait for a process that is frozen or throttled as soon as it joins.
    os.close(errors)
    for descriptor in cgroups:
        os.write(descriptor, b"0")
        os.close(descriptor)
    with contextlib.suppress(OSError):  # Only root can, and only if the user is mapped.
        os.setgroups([])
        os.setgid(_NOBODY)
        os.setuid(_NOBODY)
    linux.set_capabilities(0)
    linux.prctl(linux.PR_SET_DUMPABLE, 0)
    _exit_with(parent)  # A change of user resets the signal.


def _exit_with(parent: int) -> None:
    linux.prctl(linux.PR_SET_PDEATHSIG, signal.SIGKILL)
    if os.getppid() != parent:
        os._exit(0)


class Stress(serving.Effect):
    def __init__(self, target: Target) -> None:
        super().__init__(target)
        linux.prctl(linux.PR_SET_CHILD_SUBREAPER, 1)
        self._workers: dict[str, _Workers] = {}
        self._oom_kills = self._count_oom_kills()

    def apply(self, rules: Rules) -> None:
        for key in self._workers.keys() - rules.keys():
            if group := self._workers.pop(key).group:
                _kill(group)
        for key in rules.keys() - self._workers.keys():
            self._workers[key] = _Workers(rules[key])
            self._workers[key].start(self.target.record["members"])

    def tick(self) -> None:
        before, self._oom_kills = self._oom_kills, max(self._oom_kills, self._count_oom_kills())
        for key, workers in self._workers.items():
            is_memory = "bytes" in workers.rule
            if increase := workers.take_increase():
                self.observed[key]["MiB allocated" if is_memory else CPU_USED] += increase
            if is_memory and self._oom_kills > before:
                self.observed[key]["OOM kills"] += self._oom_kills - before

    def _count_oom_kills(self) -> int:
        with contextlib.suppress(OSError), open(self.target.record["kills"], "rb") as file:
            return sum(int(line.split()[1]) for line in file if line.startswith(b"oom_kill "))
        return 0

    def close(self) -> None:
        self.apply({})


def _kill(group: int) -> None:
    """Kill and reap workers. The wait has a timeout, because a frozen worker cannot exit."""
    deadline_s = time.monotonic() + _EXIT_TIMEOUT_S
    with contextlib.suppress(ChildProcessError, ProcessLookupError):
        os.killpg(group, signal.SIGKILL)
        while time.monotonic() < deadline_s:
            if not os.waitpid(-group, os.WNOHANG)[0]:
                time.sleep(0.005)


if __name__ == "__main__":
    serving.main(Stress)
