"""The commits that users may have installed. Whatever one of them offered must keep working."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

PROJECT = Path(__file__).parents[1]
RELEASES = {
    "0.1": "1390259",
    "0.1-update": "580ab481",
    "0.2": "ac3734fc",
    "0.3": "cbf0b376",
    "0.4": "a3b9ab64",
}
LATEST = list(RELEASES)[-1]
_WITHOUT_CONDA_SUPPORT = ("0.1", "0.1-update", "0.3")
_ADD_SYSCALLS = """
import os, signal, _syscalls
os.memfd_create = _syscalls.memfd_create
os.pidfd_open = lambda pid, flags=0: _syscalls.pidfd_open(pid)
signal.pidfd_send_signal = _syscalls.pidfd_send_signal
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
    if release in _WITHOUT_CONDA_SUPPORT and not hasattr(os, "pidfd_open"):
        # These releases use system calls that Python from conda lacks.
        shutil.copy(PROJECT / "actors/syscalls.py", directory / "_syscalls.py")
        with (directory / "actors/__init__.py").open("a") as package:
            package.write(_ADD_SYSCALLS)
