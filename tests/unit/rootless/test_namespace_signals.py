"""A command that runs again in a cluster's namespaces gets each stop signal once."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from patience import eventually

from cluster.rootless import namespaces

OUTER = """
import os, sys
from cluster.rootless.namespaces import Namespaces
sys.exit(Namespaces(int(sys.argv[1]), 0).run([sys.executable, "-uc", sys.argv[2]], os.environ))
"""
INNER = """
import select, signal, sys
signal.signal(signal.SIGTERM, lambda *_: print("SIGTERM"))
print("ready", file=sys.stderr)
# Python does not run a handler during a system call that began just after the signal arrived.
while not select.select([sys.stdin], [], [], 0.05)[0]:
    pass
sys.exit(7)
"""


def catches_sigterm(pid: int) -> bool:
    mask = Path(f"/proc/{pid}/status").read_text().partition("SigCgt:")[2].split()[0]
    return bool(int(mask, 16) >> (signal.SIGTERM - 1) & 1)


@pytest.mark.needs("mounts")
@pytest.mark.parametrize("to_group", [False, True])
def test_sigterm_reaches_the_command(to_group: bool) -> None:
    created, pipes = (
        namespaces.make(),
        dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE),
    )
    command = [sys.executable, "-c", OUTER, str(created.pid), INNER]
    try:
        with subprocess.Popen(command, text=True, start_new_session=True, **pipes) as outer:
            assert outer.stderr.readline() == "ready\n"
            eventually(lambda: catches_sigterm(outer.pid))
            (os.killpg if to_group else os.kill)(outer.pid, signal.SIGTERM)
            assert outer.stdout.readline() == "SIGTERM\n"
            if to_group:
                outer.wait()
            outer.stdin.close()
            assert outer.stdout.read() == ""
            assert outer.wait() == (-signal.SIGINT if to_group else 7)
    finally:
        os.kill(created.pid, signal.SIGKILL)
