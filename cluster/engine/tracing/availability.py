"""Checks that this host lets a process trace another."""

from __future__ import annotations

import os
import subprocess
import sys

from cluster.engine.system import linux
from cluster.engine.tracing import filters, id_calls, tracer
from cluster.engine.tracing.views import View

_BOOT = f"import sys; sys.path.insert(0, sys.argv[1]); from {__name__} import main; main()"
_USER = 12345


def why_not() -> str:
    """Return why this host cannot trace containers, or "" if it can. This call blocks."""
    root = os.path.abspath(os.path.join(os.path.dirname(__file__), "../../.."))
    command = [sys.executable, "-I", "-S", "-c", _BOOT, root]
    trial = subprocess.run(command, capture_output=True, text=True, check=False)
    if trial.returncode == 0:
        return ""
    return trial.stderr.strip().rpartition("\n")[2] or "a traced test process failed"


def main() -> None:
    process = {"user": {"uid": _USER, "gid": _USER, "additionalGids": []}, "noNewPrivileges": True}
    if not (tracer_pid := tracer.trace_next_child(process, View(()), id_calls.HANDLERS)):
        sys.exit("the host forbids ptrace")
    if child := os.fork():
        status = os.waitpid(child, 0)[1]
        os.waitpid(tracer_pid, 0)
        sys.exit(1 if status else 0)
    linux.prctl(linux.PR_SET_NO_NEW_PRIVS, 1)
    linux.install_seccomp_filter(filters.for_users(id_calls.HANDLERS, traces_fstat=False))
    os._exit(0 if os.getresuid() == (_USER,) * 3 else 1)
