"""Breaks a running component on request, and mends it again after a given time.

It runs inside the component's own process. Every fault ends there by itself, so nothing
stays broken when whoever asked has died. A fault shadows single methods of the seams: production
code has no hooks, and pays nothing.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import os
import resource
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from typing import Any

from actors.errors import ActorError
from actors.injection import REPLY_S, ray_daemons
from actors.injection.disk import DiskFault, DiskFaults
from actors.injection.links import LinkFaults, LinkRule
from actors.seams import Seams

log = logging.getLogger(__name__)

Settings = Mapping[str, Any]
Undo = Callable[[], None]
Own = Mapping[str, Callable[[Settings], Undo]]
"""Faults that components have of their own: what their `faults` returns, if they have it."""
HEAL = "heal"
"""Ends all faults of the component at once, but for those that end by their own processes."""
_active: dict[int, tuple[str, Undo]] = {}
_numbers = itertools.count()
ANSWER_S = 10.0


def inject_from_thread(actor: Any, fault: str, settings: Settings, for_s: float) -> None:
    """As `inject`, into a shell's components, which run in the event loop of another thread."""
    group = getattr(actor, "_group", None)
    if group is None or group.loop is None:
        raise ActorError("it has not started yet")
    done: Future[None] = Future()

    def work() -> None:
        try:
            inject(group.seams, fault, settings, for_s, group.faults())
            done.set_result(None)
        except Exception as error:
            done.set_exception(error)

    group.loop.call_soon_threadsafe(work)
    done.result(ANSWER_S)


def inject(
    seams: Seams, fault: str, settings: Settings, for_s: float, own: Own | None = None
) -> None:
    """Give the components that run with these seams, in this event loop, a fault for a while.

    Raises ActorError if there is no such fault.
    """
    own = own or {}
    if fault == HEAL:
        for number in [*_active]:
            _end(number)
        return
    if fault not in {**FAULTS, **own}:
        known = ", ".join(sorted({**FAULTS, **own}))
        raise ActorError(f"no fault named {fault!r}; there are: {known}")
    log.warning("fault for %.1f s: %s %s", for_s, fault, dict(settings))
    number = next(_numbers)
    begun = own[fault](settings) if fault in own else FAULTS[fault](seams, settings, for_s)
    _active[number] = fault, begun
    asyncio.get_running_loop().call_later(for_s, _end, number)


def _end(number: int) -> None:
    if number in _active:
        fault, undo = _active.pop(number)
        undo()
        log.warning("fault over: %s", fault)


def _links(seams: Seams, settings: Settings, _for_s: float) -> Undo:
    """Settings: `to` (addresses), and what `LinkRule` has."""
    addresses = frozenset(_address(text) for text in settings["to"])
    values = {name: value for name, value in settings.items() if name != "to"}
    return LinkFaults.of(seams.network).add(LinkRule(addresses, **values))


def _address(text: str) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    return host, int(port)


def _disk(_seams: Seams, settings: Settings, _for_s: float) -> Undo:
    """Settings: what `DiskFault` has."""
    return DiskFaults.of_process().add(DiskFault(**settings))


def _clock(seams: Seams, settings: Settings, _for_s: float) -> Undo:
    """Settings: `ahead_s`, by which the clock on the wall is wrong, and `drift`, by which it runs
    too fast."""
    ahead_s, drift = float(settings["ahead_s"]), float(settings.get("drift", 0))
    clock, begun_s = seams.clock, time.monotonic()

    def wall() -> float:
        return time.time() + ahead_s + drift * (time.monotonic() - begun_s)

    setattr(clock, "wall", wall)  # noqa: B010 - shadows the method
    return lambda: vars(clock).pop("wall", None)


def _pause(_seams: Seams, _settings: Settings, for_s: float) -> Undo:
    """SIGSTOP, then SIGCONT by a process of its own."""
    script = f"( sleep {REPLY_S}; kill -STOP $0; sleep $1; kill -CONT $0 ) >/dev/null 2>&1 &"
    arguments = [str(os.getpid()), str(for_s)]
    subprocess.run(["sh", "-c", script, *arguments], check=True, start_new_session=True)
    return _nothing


def _cpu(_seams: Seams, settings: Settings, for_s: float) -> Undo:
    """Settings: `processes` that keep one core busy each, on the component's machine."""
    for _ in range(int(settings["processes"])):
        _beside(["sh", "-c", "while :; do :; done"], for_s)
    return _nothing


def _memory(_seams: Seams, settings: Settings, for_s: float) -> Undo:
    """Settings: `bytes` that a process on the component's machine uses."""
    script = "import sys, time; held = b'x' * int(sys.argv[1]); time.sleep(1e6)"
    _beside([sys.executable, "-c", script, str(int(settings["bytes"]))], for_s)
    return _nothing


def _descriptors(_seams: Seams, _settings: Settings, _for_s: float) -> Undo:
    """The process can open no more files and connections than it has now."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    os.close(lowest_free := os.dup(0))
    resource.setrlimit(resource.RLIMIT_NOFILE, (lowest_free, hard))
    return lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def _raylet(_seams: Seams, _settings: Settings, for_s: float) -> Undo:
    """Its raylet is killed, and with it all components of the machine."""
    ray_daemons.kill_raylet(for_s)
    return _nothing


def _ray_head(_seams: Seams, _settings: Settings, for_s: float) -> Undo:
    """Ray's head is killed, if it is on the component's machine."""
    ray_daemons.kill_head(for_s)
    return _nothing


def _beside(command: list[str], for_s: float) -> None:
    """Run it until the time is up, whatever becomes of this process.

    It is an ordinary program, without the priority that the control plane has.
    """
    own = os.getpriority(os.PRIO_PROCESS, 0)
    ordinary = ["nice", "-n", str(max(0, -own))]
    limited = [*ordinary, "timeout", "--kill-after=1", str(for_s), *command]
    shell = ["sh", "-c", '"$@" >/dev/null 2>&1 &', "sh", *limited]
    subprocess.run(shell, check=True, start_new_session=True)


def _nothing() -> None:
    """It ends by itself."""


FAULTS: dict[str, Callable[[Seams, Settings, float], Undo]] = {
    "links": _links, "disk": _disk, "clock": _clock, "pause": _pause, "cpu": _cpu,
    "memory": _memory, "descriptors": _descriptors, "raylet": _raylet, "ray-head": _ray_head,
}  # fmt: skip
