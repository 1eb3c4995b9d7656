"""`raykube install-helpers`: obtains missing programs from the distribution, without root."""

from __future__ import annotations

from collections.abc import Sequence

import click

from actors.hosts import apt_packages, helper_programs
from actors.hosts.helper_programs import HELPERS
from cluster.cli.errors import CommandError
from cluster.cli.progress import Progress
from cluster.cli.tables import lines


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
    if not apt_packages.is_available():
        text = f"cannot download {', '.join(names)}: this needs apt, as on Debian and Ubuntu"
        raise CommandError(text, hint=_remedy(names))
    failures = {}
    with apt_packages.temporary_apt() as apt:
        root = apt.directory / "root"
        with progress.step("Downloading the package lists"):
            apt.update()
        for name in names:
            try:
                with progress.step(f"Installing {name}"):
                    apt.extract([HELPERS[name].package], root)
                    helper_programs.install(name, helper_programs.pack_extracted(name, root))
            except OSError as error:
                failures[name] = str(error)
    return failures
