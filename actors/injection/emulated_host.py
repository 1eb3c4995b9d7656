"""Disconnects or powers off the emulated host that this process runs on.

The component is unreachable or dead during the fault, so this module also runs as a detached
program that injects and removes the fault.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from actors.errors import ActorError
from actors.injection import REPLY_S, Fault, Injection, Undo, ray_daemons

VARIABLE = "RAYKUBE_EMULATED_HOST"
"""Set for the Ray processes of an emulated host: the fields of `Wiring` as a JSON list."""
RAYLET_EXIT_S = 60.0
OFF, UNPLUG = "host-off", "host-unplug"


@dataclass(frozen=True)
class Wiring:
    switch: str
    """The network namespace of the switch."""
    port: str
    """The host's link in that namespace."""
    marker: str
    """An argument of the host's first process that no other first process has."""

    def set_link(self, state: str) -> None:
        subprocess.run(["ip", "-n", self.switch, "link", "set", self.port, state], check=True)


def faults() -> dict[str, Fault]:
    return dict.fromkeys((OFF, UNPLUG), Fault(_begin, _check))


def _wiring() -> Wiring:
    """Return the network details of the emulated host that this process runs on.

    Raises ActorError unless this process is in the PID namespace of an emulated host.
    """
    with contextlib.suppress(KeyError, ValueError, TypeError, OSError):
        found = Wiring(*json.loads(os.environ[VARIABLE]))
        is_own_proc = os.readlink("/proc/self") == str(os.getpid())
        if is_own_proc and os.fsencode(found.marker) in Path("/proc/1/cmdline").read_bytes().split(
            b"\0"
        ):
            return found
    raise ActorError(
        "only a host from `raykube hosts create` can be switched off or unplugged, "
        "and only if its profile runs Ray as root"
    )


def _check(injection: Injection) -> None:
    _wiring()
    if injection.fault == OFF and ray_daemons.find_head() is not None:
        raise ActorError("Ray's head runs on this host; choose another host, or use KillRayHead")


def _begin(injection: Injection) -> Undo:
    end_file = injection.settings.get("end_file", "")
    ray_daemons.detach(__name__, injection.fault, str(injection.for_s), end_file)
    return lambda: None


def main(fault: str, for_s: float, end_file: str) -> None:
    wiring, raylet = _wiring(), ray_daemons.own_raylet()
    time.sleep(REPLY_S)
    wiring.set_link("down")
    try:
        if fault == OFF:
            # In the host's PID namespace, this spares only its first process and the caller.
            os.kill(-1, signal.SIGKILL)
        ray_daemons.wait(for_s, end_file)
    finally:
        wiring.set_link("up")
    # If Ray's head has dropped an unplugged host, its raylet exits soon after it reconnects.
    deadline_s = time.monotonic() + RAYLET_EXIT_S
    while raylet.is_running() and time.monotonic() < deadline_s:
        time.sleep(0.2)
    raylet.start_again()


if __name__ == "__main__":
    main(sys.argv[1], float(sys.argv[2]), sys.argv[3])
