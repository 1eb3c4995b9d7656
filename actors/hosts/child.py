"""Runs an actor's components in a child process.

A Ray worker has several threads, so it cannot enter a user namespace. An actor whose spec has a
`launcher` therefore stays on the host and relays the supervisor's calls to a child process. The
child calls back for the few operations that need Ray. Each process exits when the other does.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import Any

from actors import collector
from actors.channel import Channel
from actors.component import ActorSpec, Health, call
from actors.errors import ComponentFailed
from actors.group import ComponentGroup, seams_for
from actors.injection import Evidence, Injection, inject, process_faults
from actors.log_file import log_to_file, rotate_output
from actors.process_metrics import Usage
from actors.process_names import RAY_PREFIX
from actors.seams import system_seams
from actors.tasks import Tasks

_IMPORT_ROOT = str(Path(__file__).parents[2])
_ERROR_BYTES_MAX = 2000
_to_actor: Channel | None = None
"""Set in a child process."""


def python_command(function: str, *arguments: str) -> list[str]:
    """Return the command that calls `module:function` in a new interpreter.

    The interpreter imports this copy of raykube, even if Ray has shipped it to the host.
    """
    module, _, name = function.partition(":")
    path = f"{_IMPORT_ROOT!r} in sys.path or sys.path.insert(0, {_IMPORT_ROOT!r})"
    code = f"import sys; {path}; import {module} as m; m.{name}(*sys.argv[1:])"
    return [sys.executable, "-P", "-c", code, *arguments]


class ChildGroup:
    """The actor's side of a `ComponentGroup` that runs in a child process."""

    def __init__(self, spec: ActorSpec) -> None:
        self._spec = spec
        self._channel = Channel({"call": _call_in_actor})
        self._lifeline, self._held_end = os.pipe()
        self._stderr = f"{spec.log_file}.stderr" if spec.log_file else os.devnull
        self._is_started = False
        self.loop: asyncio.AbstractEventLoop | None = None

    async def start(self) -> dict[str, Any]:
        """Start the child and its components. Raises ComponentFailed."""
        ours, theirs = socket.socketpair()
        await self._channel.open(ours)
        with theirs:
            try:
                await asyncio.to_thread(self._spawn, theirs.fileno())
            except OSError as error:
                raise ComponentFailed(f"failed to start {self._spec.name}: {error}") from error
        facts: dict[str, Any] = await self._call("start", self._spec)
        self.loop, self._is_started = asyncio.get_running_loop(), True
        return facts

    def _spawn(self, connection: int) -> None:
        descriptors = (connection, self._lifeline)
        command = python_command(f"{__name__}:main", *map(str, descriptors))
        # The launcher exits at once. nsenter would otherwise stop for good if the child is paused.
        command = [*call(*self._spec.launcher), "setsid", "--fork", *command]
        Path(self._stderr).write_bytes(b"")
        with open(self._stderr, "ab") as output:
            subprocess.run(
                command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, cwd="/",
                pass_fds=descriptors, check=False,
            )  # fmt: skip

    async def _call(self, method: str, *arguments: Any) -> Any:
        try:
            return await self._channel.call(method, *arguments)
        except EOFError:
            output = Path(self._stderr).read_bytes()[-_ERROR_BYTES_MAX:].decode(errors="replace")
            cause = output.strip().rpartition("\n")[2] or "no error output"
            raise ComponentFailed(f"the process of {self._spec.name} exited: {cause}") from None

    async def health(self) -> Health:
        if not self._is_started:
            return Health(False, "starting")
        with contextlib.suppress(OSError):  # A broken log does not make the components unhealthy.
            rotate_output(self._stderr)
        try:
            health: Health = await self._call("health")
        except ComponentFailed as error:
            return Health(False, str(error), failed=True)
        # The kernel translates the pipe's owner into this process's PID namespace.
        pid = fcntl.fcntl(self._lifeline, fcntl.F_GETOWN)
        faults = [*health.facts["faults"], *inject.active()]
        return replace(health, facts={**health.facts, "child_pid": pid, "faults": faults})

    async def inject(self, injection: Injection) -> dict[str, Evidence]:
        """Inject faults of the host from the actor, and all other faults in the child."""
        evidence: dict[str, Evidence] = {}
        is_of_host = injection.fault in process_faults.host_faults()
        if is_of_host or injection.fault in (inject.HEAL, inject.EVIDENCE):
            evidence |= await inject.inject(system_seams(), injection)
        if not is_of_host:
            evidence |= await self._call("inject", injection)
        return evidence

    async def stop(self) -> None:
        if self._is_started:
            self._is_started = False
            with contextlib.suppress(EOFError):
                await self._channel.call("stop")
            os.close(self._held_end)
            await self._channel.closed.wait()


def in_actor(class_path: str, *arguments: Any) -> Any:
    """Create an object of `module:Class` in the actor's own process, which is connected to Ray.

    A child process gets a proxy, which offers the object's async methods.
    """
    if _to_actor is None:
        return call(class_path, *arguments)
    return _Proxy(partial(_to_actor.call, "call", (class_path, *arguments)))


class _Proxy:
    def __init__(self, call_method: Callable[..., Awaitable[Any]]) -> None:
        self._call_method = call_method

    def __getattr__(self, name: str) -> Any:
        return partial(self._call_method, name)


class ActorHosts:
    """The seam `Hosts` of a Ray actor or its child process. It imports Ray at the first call."""

    def reserver(self, cluster: str, node: str) -> Any:
        return in_actor("actors.hosts.ray_reservations:HostReservations", cluster, node)

    def demand(self) -> Any:
        return in_actor("actors.hosts.ray_reservations:Demand")

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):  # `copy` and `pickle` look for optional methods.
            raise AttributeError(name)
        return getattr(in_actor("actors.hosts.ray_hosts:RayHosts"), name)


_instance = cache(call)


async def _call_in_actor(constructor: tuple[Any, ...], method: str, *arguments: Any) -> Any:
    return await getattr(_instance(*constructor), method)(*arguments)


class _Child:
    """The handlers of a child process."""

    async def start(self, spec: ActorSpec) -> dict[str, Any]:
        if spec.log_file:
            log_to_file(spec.log_file)
        collector.calm()
        Tasks().keep("memory release", collector.release_periodically)
        self._group = ComponentGroup(spec, seams_for(spec, ActorHosts()))
        self._usage = Usage()
        return await self._group.start()

    async def health(self) -> Health:
        health = await self._group.health()
        facts = {**health.facts, **self._usage.sample(), "faults": inject.active()}
        return replace(health, facts=facts)

    async def serve(self, connection: socket.socket) -> None:
        global _to_actor
        _to_actor = Channel(
            {
                "start": self.start,
                "health": self.health,
                "inject": lambda injection: self._group.inject(injection),
                "stop": lambda: self._group.stop(),
            }
        )
        await _to_actor.open(connection)
        await _to_actor.closed.wait()
        os._exit(0)


def main(connection: str, lifeline: str) -> None:
    """Run the child process. The arguments are inherited file descriptors."""
    import uvloop

    for descriptor in (connection, lifeline):
        os.set_inheritable(int(descriptor), False)
    # When the actor's end of the pipe closes, the kernel kills this process, even if it is paused.
    fcntl.fcntl(int(lifeline), fcntl.F_SETOWN, os.getpid())
    fcntl.fcntl(int(lifeline), fcntl.F_SETSIG, signal.SIGKILL)
    fcntl.fcntl(int(lifeline), fcntl.F_SETFL, os.O_ASYNC)
    Path("/proc/self/comm").write_text(f"{RAY_PREFIX}child", encoding="utf-8")
    uvloop.run(_Child().serve(socket.socket(fileno=int(connection))))
