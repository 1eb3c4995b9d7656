"""A directory of unpacked packages and clients, shared by all of a user's test runs."""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import html
import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from actors import user_directories
from actors.files import locked
from actors.hosts import apt_packages
from capabilities.catalogue import CONDA_PACKAGES, PROGRAMS, PROJECT
from cluster.lifecycle.clients import sources

# The scripts of the packages would create these links.
_ALTERNATIVES = {
    "usr/bin/cc": "gcc",
    **{
        f"usr/sbin/{family}{suffix}": "xtables-nft-multi"
        for family in ("iptables", "ip6tables")
        for suffix in ("", "-save", "-restore")
    },
}
_LAUNCHER = """#!/bin/sh
root={root}
for libraries in "$root"/usr/lib/*-linux-*; do :; done
export LD_LIBRARY_PATH="$libraries:$libraries/pulseaudio" XTABLES_LIBDIR="$libraries/xtables"
[ -e /etc/fonts/fonts.conf ] || export FONTCONFIG_FILE="${{0%/*}}/fonts.conf"
exec {program} "$@"
"""
_FONTS = '<fontconfig><dir>{}</dir><cachedir prefix="xdg">fontconfig</cachedir></fontconfig>'


class ProgramCache:
    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.root = directory / "root"
        """The files of the packages, at the paths at which they would be installed."""
        for name in ("root/usr/bin", "root/etc", "unpacked"):
            (directory / name).mkdir(parents=True, exist_ok=True)

    def lacking(self, names: Iterable[str]) -> list[str]:
        """Return the programs that neither the host nor the cache has."""
        unpacked = set(os.listdir(self._directory / "unpacked"))
        return [name for name in names if name not in unpacked and not PROGRAMS[name].probe()]

    def unpack(self, names: Sequence[str]) -> dict[str, str]:
        """Download the programs that are lacking, and return the cause of each failure."""
        with locked(self._directory / "unpacked"):
            lacking = self.lacking(names)
            packaged = [name for name in lacking if PROGRAMS[name].packages]
            failures = self._unpack_packages(packaged) if packaged else {}
            for name in lacking:
                if name not in packaged:
                    failures |= self._copy_client(name)
                if name not in failures:
                    (self._directory / "unpacked" / name).touch()
        return failures

    def _unpack_packages(self, names: Sequence[str]) -> dict[str, str]:
        if not apt_packages.is_available():
            return self._unpack_conda_packages(names)
        failures = {}
        with apt_packages.temporary_apt() as apt:
            apt.update()
            with contextlib.suppress(OSError):
                self._extract(apt, names)
                return {}
            for name in names:  # One unavailable package must not block the others.
                try:
                    self._extract(apt, [name])
                except OSError as error:
                    failures[name] = str(error)
        return failures

    def _unpack_conda_packages(self, names: Sequence[str]) -> dict[str, str]:
        failures = {name: "this host has no apt" for name in names if name not in CONDA_PACKAGES}
        with tempfile.TemporaryDirectory(dir=self._directory) as downloads:
            for name in set(names) - failures.keys():
                # A relative link also works where the cache is mounted on /usr.
                prefix = f"lib/raykube-conda/{CONDA_PACKAGES[name]}"
                try:
                    sources.install_conda_package(
                        CONDA_PACKAGES[name], self.root / "usr" / prefix, Path(downloads)
                    )
                    with contextlib.suppress(FileExistsError):
                        (self.root / "usr/bin" / name).symlink_to(f"../{prefix}/bin/{name}")
                except OSError as error:
                    failures[name] = str(error)
        return failures

    def _extract(self, apt: apt_packages.PrivateApt, names: Sequence[str]) -> None:
        with tempfile.TemporaryDirectory(dir=self._directory) as temporary:
            new = Path(temporary)
            apt.extract([package for name in names for package in PROGRAMS[name].packages], new)
            for link, target in _ALTERNATIVES.items():
                if (new / link).with_name(target).exists():
                    (new / link).symlink_to(target)
            # /bin is /usr/bin on the host. Where a package has both, the file in /usr is a link.
            for name in ("bin", "sbin", "lib"):
                _move_new_files(new / name, self.root / "usr" / name)
            for name in ("usr", "etc"):
                _move_new_files(new / name, self.root / name)

    def _copy_client(self, name: str) -> dict[str, str]:
        command = [str(PROJECT / "scripts/client-path"), name]
        result = subprocess.run(command, capture_output=True, text=True)
        if result.returncode:
            return {name: result.stderr.strip()}
        shutil.copy(Path(result.stdout.strip(), name), self.root / "usr/bin")
        return {}

    def write_launchers(self, directory: Path) -> None:
        """Write a command for each unpacked program, which runs it with the unpacked libraries."""
        # Chromium's own launcher has absolute paths, so the browser itself comes last and wins.
        patterns = ("usr/sbin/*", "usr/bin/*", "usr/lib/chromium/chromium")
        paths = [path for pattern in patterns for path in self.root.glob(pattern)]
        directory.mkdir()
        fonts = html.escape(str(self.root / "usr/share/fonts"))  # Chromium crashes without any.
        (directory / "fonts.conf").write_text(_FONTS.format(fonts))
        for name, path in {path.name: path for path in paths if path.is_file()}.items():
            if name in ("kubectl", "helm", "busybox"):  # Tests copy these static programs.
                (directory / name).symlink_to(path)
            else:
                self.write_launcher(directory / name, path)

    def write_launcher(self, launcher: Path, program: Path) -> None:
        root, command = shlex.quote(str(self.root)), shlex.quote(str(program))
        launcher.write_text(_LAUNCHER.format(root=root, program=command))
        launcher.chmod(0o755)


@contextlib.contextmanager
def opened() -> Iterator[ProgramCache]:
    """Yield the cache for this system, and delete outdated caches that no run is using.

    A cache has only the libraries that the system lacks, so it belongs to one set of installed
    packages.
    """
    status = Path("/var/lib/dpkg/status")
    key = hashlib.sha256(status.read_bytes() if status.exists() else b"").hexdigest()[:12]
    parent = user_directories.cache() / f"test-programs-{os.uname().machine}"
    parent.mkdir(mode=0o700, parents=True, exist_ok=True)  # Some packages have setuid programs.
    cache = ProgramCache(parent / key)
    with locked(parent / key, fcntl.LOCK_SH):
        for directory in parent.iterdir():
            with contextlib.suppress(OSError), locked(directory, fcntl.LOCK_EX | fcntl.LOCK_NB):
                shutil.rmtree(directory)
        yield cache


def _move_new_files(source: Path, target: Path) -> None:
    """Merge a tree into another. Existing files stay, because other runs may be using them."""
    if not os.path.lexists(source):
        return
    if not os.path.lexists(target):
        source.rename(target)
    elif source.is_dir() and not source.is_symlink() and not target.is_symlink():
        for child in source.iterdir():
            _move_new_files(child, target / child.name)
