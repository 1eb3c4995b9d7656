"""`raykube install-helpers`: obtains missing programs from apt or conda-forge, without root."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import click

from actors.hosts import apt_packages, helper_programs
from actors.hosts.helper_programs import HELPERS, Helper
from cluster.cli.errors import CommandError
from cluster.cli.progress import Progress
from cluster.cli.tables import lines
from cluster.lifecycle.clients import sources

_Extract = Callable[[Helper], Path]
"""Downloads a program, and returns the root of its package's files. Raises OSError."""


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
    failures = {}
    with _apt(progress) if apt_packages.is_available() else _conda_forge() as extract:
        for name in names:
            try:
                with progress.step(f"Installing {name}"):
                    root = extract(HELPERS[name])
                    helper_programs.install(name, helper_programs.pack_extracted(name, root))
            except OSError as error:
                failures[name] = str(error)
    return failures


@contextmanager
def _apt(progress: Progress) -> Iterator[_Extract]:
    def extract(helper: Helper) -> Path:
        apt.extract([helper.package], apt.directory / "root")
        return apt.directory / "root"

    with apt_packages.temporary_apt() as apt:
        with progress.step("Downloading the package lists"):
            apt.update()
        yield extract


@contextmanager
def _conda_forge() -> Iterator[_Extract]:
    def extract(helper: Helper) -> Path:
        if not helper.is_on_conda_forge:
            raise OSError("this needs apt, as on Debian and Ubuntu")
        prefix = Path(work, helper.package)
        sources.install_conda_package(helper.package, prefix, Path(work, "cache"))
        return prefix

    with tempfile.TemporaryDirectory(prefix="raykube-conda-") as work:
        yield extract
