"""The commits that users may have installed. Whatever one of them offered must keep working."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

from actors.version import VERSION

PROJECT = Path(__file__).parents[1]
RELEASES = {
    "0.1": "1390259",
    "0.1-update": "580ab481",
    "0.2": "ac3734fc",
    "0.3": "cbf0b376",
    "0.4": "a3b9ab64",
    "0.5": "854b027e",
}
PREVIOUS = [name for name in RELEASES if VERSION not in (name, f"{name}.0")][-1]
"""The last release before this version. There is no upgrade from a release to itself."""
_SYSCALL = re.compile(r"\b(os\.memfd_create|os\.pidfd_open|signal\.pidfd_send_signal)\(")
_ADD_SYSCALLS = """
import signal
os.memfd_create = memfd_create
os.pidfd_open = lambda pid, flags=0: pidfd_open(pid)
signal.pidfd_send_signal = pidfd_send_signal
"""


def unpack(release: str, directory: Path) -> None:
    """Write a release's source from Git's history to a new directory."""
    command = ["git", "-C", str(PROJECT), "archive", RELEASES[release], ":!tests"]
    archive = subprocess.run(command, stdout=subprocess.PIPE, check=True)
    directory.mkdir()
    subprocess.run(["tar", "-xC", directory], input=archive.stdout, check=True)
    if sys.version_info >= (3, 14):
        # Releases before 0.3 import backports.zstd, which exists only for older versions of Python.
        (directory / "backports.py").write_text("from compression import zstd\n")
    if not hasattr(os, "pidfd_open"):
        _add_syscalls(directory)


def _add_syscalls(directory: Path) -> None:
    """Provide the system calls that releases before 0.4 use, and that Python from conda lacks."""
    definitions = (PROJECT / "actors/syscalls.py").read_text() + _ADD_SYSCALLS
    first_import = "from __future__ import annotations\n"
    # Each module gets its own copy, because some are helpers that cannot import the release.
    for path in directory.rglob("*.py"):
        source = path.read_text()
        if _SYSCALL.search(source):
            assert first_import in source, path
            addition = f"exec({definitions!r}, {{}})\n"
            path.write_text(source.replace(first_import, first_import + addition, 1))
