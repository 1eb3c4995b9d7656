"""Shows unpacked packages at their usual paths, to this process and its children only.

Emulated hosts, other users and pods on the host's files then find the programs as if they were
installed.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

from capabilities.catalogue import PROJECT
from cluster.engine.system import host_mounts, linux

_EMPTIED = ("/run/netns", "/var/cache/fontconfig", "/var/cache/ldconfig")


def enter(root: Path, scratch: Path) -> None:
    """Enter a mount namespace in which /usr and /etc include the files below `root`.

    Writes to both directories are discarded with the namespace.
    """
    linux.unshare(linux.CLONE_NEWNS)
    linux.mount("", "/", flags=linux.MS_REC | linux.MS_SLAVE)
    # A package's libraries may have to be newer than the host's, but the host's settings apply.
    _merge(Path("/usr"), [root / "usr", Path("/usr")], scratch / "usr")
    _merge(Path("/etc"), [Path("/etc"), root / "etc"], scratch / "etc")
    # containerd, runc, `ip netns` and fontconfig create directories here, and never delete them.
    for directory in ("/run", "/var/cache"):
        _discard_new_entries(Path(directory).resolve())
    # Without root, pods of earlier releases cannot use a system directory that contains mounts.
    if Path("/opt").is_dir() and _file_system("/opt") != "overlay":
        (scratch / "empty").mkdir()
        _merge(Path("/opt"), [scratch / "empty", Path("/opt")], scratch / "opt")
    else:
        _discard_new_entries(Path("/opt").resolve())
    subprocess.run(["ldconfig", "-X"], check=True)
    os.chdir(os.getcwd())


def _file_system(top_directory: str) -> str | None:
    file_systems = dict(host_mounts.mounts())
    return file_systems.get(top_directory, file_systems.get("/"))


def _merge(target: Path, layers: list[Path], scratch: Path) -> None:
    """Mount the union of `layers` on `target`. The first layer takes precedence."""
    scratch.mkdir()
    file_systems = dict(host_mounts.mounts())
    below = [path for path in (*map(Path, file_systems), PROJECT) if target in path.parents]
    with _kept_visible(below):
        if _file_system(str(target)) == "overlay":
            # Overlays can be stacked only twice, and pods need the second level.
            for layer in reversed(layers):
                copy = ["cp", "-ax", "--remove-destination", f"{layer}/.", str(scratch)]
                subprocess.run(copy, check=True)
            linux.mount(str(scratch), str(target), flags=linux.MS_BIND)
        else:
            _mount_overlay(target, layers, scratch)
    target.chmod(0o755)


def _mount_overlay(target: Path, layers: list[Path], scratch: Path) -> None:
    linux.mount("tmpfs", str(scratch), "tmpfs")
    with contextlib.chdir(scratch):  # Relative paths need no escaping in the options.
        for name, layer in zip(("top", "bottom"), layers, strict=True):
            os.symlink(layer, name)
        os.mkdir("upper")
        os.mkdir("work")
        options = "lowerdir=top:bottom,upperdir=upper,workdir=work"
        linux.mount("overlay", str(target), "overlay", options=options)
    linux.unmount(str(scratch), linux.MNT_DETACH)


def _discard_new_entries(directory: Path) -> None:
    """Replace a directory with a temporary one that has the same entries."""
    if not directory.is_dir():
        return
    entries = [path for path in directory.iterdir() if str(path) not in _EMPTIED]
    links = {path: path.readlink() for path in entries if path.is_symlink()}
    is_directory = {path: path.is_dir() for path in entries if path not in links}
    with _kept_visible(list(is_directory)):
        linux.mount("tmpfs", str(directory), "tmpfs", options="mode=755")
        for path in entries:
            if path in links:
                path.symlink_to(links[path])
            elif is_directory[path]:
                path.mkdir()
            else:
                path.touch()


@contextlib.contextmanager
def _kept_visible(paths: list[Path]) -> Iterator[None]:
    """Mount `paths` again after the block has covered them."""
    trees = {path: linux.clone_mount(str(path)) for path in sorted(set(paths)) if path.exists()}
    yield
    for path, tree in trees.items():
        target = os.open(path, os.O_PATH)
        linux.attach_mount(tree, target)
        os.close(target)
        os.close(tree)
