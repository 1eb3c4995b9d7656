"""Prepares containers for proot, which runs images on hosts that forbid namespaces."""

from __future__ import annotations

import shutil
import subprocess

_PROBE_TIMEOUT_S = 20.0


def why_not() -> str:
    """Return the reason why proot cannot run containers here, or "". This call blocks."""
    if not (program := shutil.which("proot")):
        return "proot is not installed: run `raykube install-helpers`"
    command = [program, "-b", "/dev/null:/.probe", "/bin/sh", "-c", "test -c /.probe"]
    try:
        result = subprocess.run(
            command, capture_output=True, cwd="/", timeout=_PROBE_TIMEOUT_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return f"failed to run proot: {error}"
    if result.returncode == 0:
        return ""
    cause = result.stderr.decode(errors="replace").partition("\n")[0] or result.returncode
    return f"proot failed ({cause}): allow ptrace or user namespaces on this host"
