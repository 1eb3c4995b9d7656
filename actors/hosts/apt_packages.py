"""Downloads and unpacks Debian packages into a directory, without root.

Nothing is installed on the system, and no package's scripts run. This module uses only the standard
library, so that it works before raykube's dependencies are installed.
"""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

_CONFIG = """
Dir::State::lists "{directory}/lists";
Dir::State::extended_states "{directory}/extended_states";
Dir::Cache "{directory}";
Dir::Cache::archives "{directory}/archives";
Dir::Log "{directory}";
Debug::NoLocking "true";
Acquire::Languages "none";
APT::Get::AllowUnauthenticated "false";
#clear APT::Update::Pre-Invoke;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
"""
"""apt keeps the system's sources, keys and proxy. Its hooks would change the system's files."""


def is_available() -> bool:
    return bool(shutil.which("apt-get") and shutil.which("dpkg-deb"))


class PrivateApt:
    """apt with its package lists and downloads in `directory`. Call `update` first."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._update_errors = ""
        for name in ("lists", "archives"):
            (directory / name / "partial").mkdir(parents=True)
        (directory / "apt.conf").write_text(_CONFIG.format(directory=directory), "utf-8")

    def update(self) -> None:
        """Download the package lists. A failed source matters only if a package is then missing."""
        self._update_errors = self._apt_get("update").stderr

    def extract(self, packages: Sequence[str], root: Path) -> None:
        """Unpack packages, and the dependencies that the system lacks. Raises OSError."""
        options = ("--download-only", "--reinstall", "--no-install-recommends")
        download = self._apt_get("install", *options, *packages)
        archives = sorted(self.directory.glob("archives/*.deb"))
        downloaded = {archive.name.partition("_")[0] for archive in archives}
        if download.returncode or not downloaded.issuperset(packages):
            messages = (self._update_errors + download.stderr).strip().splitlines()[-6:]
            raise OSError("\n    ".join([f"apt did not download {', '.join(packages)}", *messages]))
        for archive in archives:
            result = _run("dpkg-deb", "--extract", archive, root)
            if result.returncode:
                raise OSError(result.stderr.strip())
            archive.unlink()

    def _apt_get(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return _run("apt-get", "--config-file", self.directory / "apt.conf", "-qy", *arguments)


@contextmanager
def temporary_apt() -> Iterator[PrivateApt]:
    with tempfile.TemporaryDirectory(prefix="raykube-apt-") as directory:
        yield PrivateApt(Path(directory))


def _run(*command: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, errors="replace")
