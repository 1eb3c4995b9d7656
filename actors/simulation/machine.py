"""A simulated host, whose clock and disk outlive its processes."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Callable
from typing import Any

from actors.seams import Seams
from actors.seams.randomness import seeded_randomness
from actors.simulation.clock import MachineClock, SimulatedClock
from actors.simulation.disk import MemoryDisk
from actors.simulation.network import Fabric, SimulatedNetwork
from actors.simulation.process import Process


class Machine:
    """A simulated host that runs one process at a time. The process can be paused or killed."""

    def __init__(self, name: str, fabric: Fabric, seed: str) -> None:
        self.name, self.fabric = name, fabric
        self.clock = MachineClock(fabric.loop)
        self._seed, self.starts = f"{seed}/{name}", 0
        self.disk = MemoryDisk(seeded_randomness(f"{self._seed}/disk"))
        self.process: Process | None = None
        self.operations_left: int | None = None
        """The number of disk operations that still succeed before the power fails."""

    def boot(self) -> Seams:
        process = self.process = self.fabric.running[self.name] = Process(self.name)
        self.fabric.processes.append(process)
        self.starts += 1
        clock = SimulatedClock(self.fabric.loop, self.clock, process, self.fabric.trace)
        network = SimulatedNetwork(self.fabric, process, clock)
        randomness = seeded_randomness(f"{self._seed}/{self.starts}")
        return Seams(clock, randomness, network, _ProcessDisk(self, process))

    def kill(self, *, power_loss: bool) -> None:
        """Kill the process. With `power_loss`, also discard data that is not durable."""
        if self.process is None:
            return
        self.process.kill()
        self.fabric.ended(self.process, silently=power_loss)
        if power_loss:
            self.fabric.running.pop(self.name, None)
            self.disk.crash()
        self.process = self.operations_left = None

    def pause(self) -> None:
        if self.process is not None:
            self.process.pause()

    def resume(self) -> None:
        if self.process is not None:
            self.process.resume()
            self.fabric.heal()

    async def suspend(self, duration_s: float) -> None:
        """Suspend the host. Unlike in a pause, its monotonic clock and its timers stop too."""
        if self.process is None or self.process.paused:
            return
        process = self.process
        self.pause()
        await asyncio.sleep(duration_s)
        if process is self.process and process.paused:  # No other fault has woken the host.
            self.clock.skip(duration_s)
            self.resume()

    def touch_disk(self, process: Process, operation: str, facts: tuple[Any, ...]) -> None:
        """Trace a disk operation, and cut the power if a power failure is scheduled for this
        operation.

        Raises OSError if the process is dead or the power is cut.
        """
        if process.alive and self.operations_left is not None:
            self.operations_left -= 1
            if self.operations_left < 0:
                self.kill(power_loss=True)
        if not process.alive:
            raise OSError(errno.EIO, "the host is off")
        self.fabric.trace.add(self.fabric.loop.time(), "disk", self.name, operation, *facts)


class _ProcessDisk:
    """One process's view of its host's simulated disk."""

    def __init__(self, machine: Machine, process: Process) -> None:
        self._machine, self._process = machine, process

    def open(self, path: str, *, create: bool = False) -> Any:
        self._machine.touch_disk(self._process, "open", (path,))
        return _ProcessFile(self._machine, self._process, path, create)

    def __getattr__(self, name: str) -> Callable[..., Any]:
        return _checked(self._machine, self._process, name, self._machine.disk)


class _ProcessFile:
    def __init__(self, machine: Machine, process: Process, path: str, create: bool) -> None:
        self._machine, self._process = machine, process
        self._file = machine.disk.open(path, create=create)

    def __getattr__(self, name: str) -> Callable[..., Any]:
        return _checked(self._machine, self._process, name, self._file)


def _checked(machine: Machine, process: Process, name: str, target: Any) -> Callable[..., Any]:
    operation = getattr(target, name)
    if name == "close":
        return operation  # type: ignore[no-any-return]

    def call(*arguments: Any) -> Any:
        facts = tuple(a.hex() if isinstance(a, bytes) else a for a in arguments)
        machine.touch_disk(process, name, facts)
        return operation(*arguments)

    return call
