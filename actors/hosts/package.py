"""Packs raykube and its dependencies into one zip file, for hosts that only have Ray.

The dependencies are copied from the local installation, so a host needs no package index. Their
compiled modules are compatible because Ray requires the same Python version on all hosts.
"""

from __future__ import annotations

import functools
import hashlib
import io
import os
import sys
import zipfile
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from actors.errors import HostUnavailable

ROOT = Path(__file__).parents[2]
PACKAGES = ("actors", "raftstore", "cluster", "raykube")
_EXTRAS = ("aws", "io-faults")
"""The extras that components use. They are included if they are installed."""
NOT_SHIPPED = ("ray", "py-rattler")
"""Every host has Ray. py-rattler is large, and no component uses it."""
DIGEST_FILE = "raykube-package"
"""This file exists only in an unpacked package, and contains the package's digest."""


@functools.cache
def digest() -> str:
    """Return a hash of raykube's code and the versions of its dependencies."""
    if (ROOT / DIGEST_FILE).exists():
        return (ROOT / DIGEST_FILE).read_text(encoding="utf-8")
    total = hashlib.sha256()
    for name, path in _own_files():
        total.update(name.encode() + path.read_bytes())
    for each in distributions("raykube", _EXTRAS, without=NOT_SHIPPED):
        total.update(f"{each.name}=={each.version}".encode())
    return total.hexdigest()[:16]


def code_digest() -> str:
    """Return a hash of raykube's Python files. Two builds with one version number can differ."""
    total = hashlib.sha256()
    for package in PACKAGES:
        for directory, children, names in os.walk(ROOT / package):
            children[:] = sorted(set(children) - {"__pycache__"})
            for name in sorted(name for name in names if name.endswith(".py")):
                with open(os.path.join(directory, name), "rb") as file:
                    total.update(file.read())
    return total.hexdigest()[:16]


def build() -> bytes:
    """Return the zip file. Raises HostUnavailable if a dependency cannot be packed."""
    if (ROOT / DIGEST_FILE).exists():
        files = {name: path for name, path in _files_below(ROOT) if name != DIGEST_FILE}
    else:
        files = dict(_own_files())
        for each in distributions("raykube", _EXTRAS, without=NOT_SHIPPED)[1:]:
            files.update(file for file in installed_files(each) if "/tests/" not in file[0])
    buffer = io.BytesIO()
    with zipfile.ZipFile(
        buffer, "w", zipfile.ZIP_DEFLATED, compresslevel=1, strict_timestamps=False
    ) as archive:
        archive.writestr(DIGEST_FILE, digest())
        for name, path in files.items():
            archive.write(path, name)
    return buffer.getvalue()


def distributions(
    name: str, extras: tuple[str, ...] = (), without: tuple[str, ...] = ()
) -> list[metadata.Distribution]:
    """Return a distribution, followed by all installed distributions that it requires."""
    try:
        found = {name: metadata.distribution(name)}
    except metadata.PackageNotFoundError:
        raise HostUnavailable(f"cannot pack {name} for other hosts: install it with pip") from None
    pending = [(name, extra) for extra in ("", *extras)]
    seen = set(pending)
    while pending:
        parent, extra = pending.pop(0)
        for requirement in map(Requirement, found[parent].requires or ()):
            child = canonicalize_name(requirement.name)
            applies = requirement.marker is None or requirement.marker.evaluate({"extra": extra})
            if child in without or not applies:
                continue
            try:
                found.setdefault(child, metadata.distribution(child))
            except metadata.PackageNotFoundError:
                continue
            new = sorted({(child, each) for each in ("", *requirement.extras)} - seen)
            seen.update(new)
            pending += new
    return list(found.values())


def installed_files(distribution: metadata.Distribution) -> Iterator[tuple[str, Path]]:
    """Yield the name and path of each file in site-packages, except for bytecode."""
    if distribution.files is None:
        raise HostUnavailable(
            f"cannot pack {distribution.name} for other hosts, because its installer has not "
            "recorded its files: install it with pip, or install raykube on all hosts"
        )
    for file in distribution.files:
        path = Path(str(file.locate()))
        if file.parts[0] not in ("..", "/") and file.suffix != ".pyc" and path.is_file():
            yield str(file), path


def _own_files() -> Iterator[tuple[str, Path]]:
    for package in PACKAGES:
        yield from _files_below(ROOT / package)


def _files_below(directory: Path) -> Iterator[tuple[str, Path]]:
    for path in sorted(directory.rglob("*")):
        if "__pycache__" not in path.parts and path.is_file():
            yield str(path.relative_to(ROOT)), path


def python_links() -> list[str]:
    """Return the symbolic links that lead to this interpreter, such as uv's in ~/.local/bin."""
    links, path = [], sys.executable
    while os.path.islink(path) and path not in links:
        links.append(path)
        path = os.path.normpath(os.path.join(os.path.dirname(path), os.readlink(path)))
    return links
