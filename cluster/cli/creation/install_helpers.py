"""`raykube install-helpers`: obtains missing programs from the distribution, without root."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

import click

from actors.hosts import helper_programs
from actors.hosts.helper_programs import HELPERS
from cluster.cli.errors import CommandError
from cluster.cli.progress import Progress
from cluster.cli.tables import lines

_APT_CONFIG = """
Dir::State::lists "{directory}/lists";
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


def run(programs: Sequence[str], quiet: bool) -> None:
    """Install the missing programs. Raises CommandError after trying all of them."""
    names = list(dict.fromkeys(programs or HELPERS))
    missing = helper_programs.missing(names)
    failures = _install(missing, Progress(quiet=quiet)) if missing else {}
    if not quiet:
        rows = [(name, helper_programs.find(name) or "missing") for name in names]
        click.echo(lines([("PROGRAM", "PATH"), *rows]))
    if failures:
        text = "\n".join(f"failed to install {name}: {cause}" for name, cause in failures.items())
        raise CommandError(text, hint=_remedy(list(failures)))


def _remedy(names: Sequence[str]) -> str:
    packages = ", ".join(HELPERS[name].package for name in names)
    return f"install {packages} with the system's package manager, or put the programs on PATH"


def _install(names: Sequence[str], progress: Progress) -> dict[str, str]:
    """Download and install programs, and return the cause of each failure."""
    if not (shutil.which("apt-get") and shutil.which("dpkg-deb")):
        text = f"cannot download {', '.join(names)}: this needs apt, as on Debian and Ubuntu"
        raise CommandError(text, hint=_remedy(names))
    failures = {}
    with tempfile.TemporaryDirectory(prefix="raykube-apt-") as temporary:
        directory = Path(temporary)
        for name in ("lists", "archives"):
            (directory / name / "partial").mkdir(parents=True)
        (directory / "apt.conf").write_text(_APT_CONFIG.format(directory=directory), "utf-8")
        with progress.step("Downloading the package lists"):
            # A source that fails matters only if a package then cannot be found.
            update = _apt(directory, "update")
        for name in names:
            try:
                with progress.step(f"Installing {name}"):
                    root = _extract(HELPERS[name].package, directory, update.stderr)
                    helper_programs.install(name, helper_programs.pack_extracted(name, root))
            except OSError as error:
                failures[name] = str(error)
    return failures


def _extract(package: str, directory: Path, update_errors: str) -> Path:
    """Extract a package and the dependencies that the system lacks. Raises OSError."""
    options = ("--download-only", "--reinstall", "--no-install-recommends")
    download = _apt(directory, "install", *options, package)
    if download.returncode or not any(directory.glob(f"archives/{package}_*.deb")):
        messages = (update_errors + download.stderr).strip().splitlines()[-6:]
        raise OSError("\n    ".join([f"apt did not download {package}", *messages]))
    for archive in sorted(directory.glob("archives/*.deb")):
        if (result := _run("dpkg-deb", "--extract", archive, directory / "root")).returncode:
            raise OSError(result.stderr.strip())
        archive.unlink()
    return directory / "root"


def _apt(directory: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    return _run("apt-get", "--config-file", directory / "apt.conf", "-qy", *arguments)


def _run(*command: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, errors="replace")
