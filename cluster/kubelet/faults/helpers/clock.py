"""Shifts the clocks of a container's processes by patching their vDSO (see `vdso`).

Child processes inherit the patch, but execve installs a new vDSO. The helper therefore traces the
processes and patches each new program before its first instruction. Processes started by `kubectl
exec` do not descend from the traced processes, so a periodic scan finds them.
"""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Iterator

from cluster.kubelet.faults.helpers import serving, tracing, vdso
from cluster.kubelet.faults.helpers.serving import Rules, Target
from cluster.kubelet.faults.helpers.vdso import Vdso

_NOT_THE_APPLICATION = (b"runc:", serving.NAME.encode())
_RESTORE_ROUNDS = 100


class ShiftedClock(serving.Effect):
    def __init__(self, target: Target) -> None:
        super().__init__(target)
        self._layout = vdso.layout()
        self._namespaces = {  # They stay open, so that their inode numbers are not reused.
            kind: os.open(f"ns/{kind}", os.O_RDONLY, dir_fd=target.proc) for kind in ("mnt", "pid")
        }
        self._rules: Rules = {}
        self._offsets_ns = [0] * len(vdso.CLOCKS)
        self._patched: dict[int, Vdso] = {}
        self._wake, signalled = os.pipe2(os.O_NONBLOCK)
        self.wake = self._wake
        signal.set_wakeup_fd(signalled, warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)

    def apply(self, rules: Rules) -> None:
        self._rules = rules
        self._offsets_ns = [
            sum(rule["ahead_ns"] for rule in rules.values() if name in rule["clock_ids"])
            for name in vdso.CLOCKS
        ]
        self._patched.clear()
        if failures := self._patch_new():
            if not self._patched:
                raise OSError(f"{failures[0]}; is a debugger attached?")
            self.warning = f"the clock of {len(failures)} processes is not shifted: {failures[0]}"

    def tick(self) -> None:
        if self._rules:
            for process in self._patched.values():
                self._count(process)
            self._patch_new()

    def on_wake(self) -> None:
        os.read(self._wake, 4096)
        for thread, kind in tracing.events():
            if kind == tracing.EXEC:
                self._patched.pop(thread, None)
                with contextlib.suppress(OSError):
                    process = Vdso(thread, self._layout)
                    process.patch(self._offsets_ns)
                    self._patched[thread] = process
            elif kind == tracing.EXIT and thread in self._patched:
                self._count(self._patched[thread])
            elif kind == tracing.GONE:
                self._patched.pop(thread, None)

    def close(self) -> None:
        """Restore the clocks of all processes.

        The scan repeats until no patched process is found, because a process may fork before it is
        stopped.
        """
        for _ in range(_RESTORE_ROUNDS):
            if not [pid for pid in self._processes() if self._restore(pid)]:
                return

    def _restore(self, pid: int) -> bool:
        with contextlib.suppress(OSError):
            if Vdso(pid, self._layout).is_patched():
                with contextlib.suppress(OSError):
                    tracing.stop(pid)
                Vdso(pid, self._layout).restore()
                return True
        return False

    def _patch_new(self) -> list[str]:
        """Patch the processes that are not patched yet, and return the error messages.

        The next scan retries the processes that failed.
        """
        failures = []
        for pid in self._processes():
            try:
                if pid not in self._patched:
                    self._patch(pid)
            except (FileNotFoundError, ProcessLookupError):
                continue
            except OSError as error:
                failures.append(str(error))
        return failures

    def _patch(self, pid: int) -> None:
        Vdso(pid, self._layout)  # Fail before stopping a process that cannot be patched.
        pointers = tracing.stop(pid)
        process = Vdso(pid, self._layout)
        if self._is_member(pid) and not any(map(process.is_inside_jump, pointers)):
            process.patch(self._offsets_ns)
            self._patched[pid] = process

    def _count(self, process: Vdso) -> None:
        with contextlib.suppress(OSError):
            count, clocks = process.take_readings()
            for key, rule in self._rules.items():
                if clocks.intersection(rule["clock_ids"]):
                    self.observed[key]["clock readings shifted"] += count

    def _processes(self) -> Iterator[int]:
        return filter(self._is_member, map(int, filter(str.isdigit, os.listdir("/proc"))))

    def _is_member(self, pid: int) -> bool:
        try:
            for kind, namespace in self._namespaces.items():
                if not os.path.samestat(os.stat(f"/proc/{pid}/ns/{kind}"), os.fstat(namespace)):
                    return False
            with open(f"/proc/{pid}/comm", "rb") as file:
                return not file.read().startswith(_NOT_THE_APPLICATION)
        except OSError:
            return False


if __name__ == "__main__":
    serving.main(ShiftedClock)
