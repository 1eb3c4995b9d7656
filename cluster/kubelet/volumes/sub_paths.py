"""Resolves a subPath so that no symbolic link can escape the volume.

Links inside the volume are resolved once. The result is then opened component by component without
following links, so a link that is swapped in meanwhile causes an error. With root, the open
descriptor itself is bind-mounted, so containers get exactly what was checked.
"""

from __future__ import annotations

import os
import shutil
import stat

from cluster.kubelet.containers.environment import ConfigError
from cluster.kubelet.volumes import mounting

_STEP = os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC


def resolve(root: str, text: str, name: str) -> str:
    """Resolve a subPath to a path in the volume. Raises ConfigError if it escapes."""
    root = os.path.realpath(root)
    if os.path.isabs(text) or ".." in text.split("/"):
        raise ConfigError(f"subPath {text!r} of volume {name!r} must not be absolute or have '..'")
    path = os.path.realpath(os.path.join(root, text))
    if path != root and not path.startswith(root.rstrip("/") + "/"):
        raise ConfigError(f"subPath {text!r} escapes the volume {name!r}")
    return path


def open_inside(root: str, path: str, *, make: bool = True) -> int:
    """Open a resolved path with O_PATH. Raises ConfigError if a component is now a link.

    Missing directories are created with the mode of the volume's root.
    """
    root = os.path.realpath(root)
    descriptor = os.open(root, _STEP | os.O_DIRECTORY)
    mode = stat.S_IMODE(os.fstat(descriptor).st_mode) if make else None
    try:
        for part in os.path.relpath(path, root).split("/"):
            if part == ".":
                continue
            inner = _step(descriptor, part, mode)
            os.close(descriptor)
            descriptor = inner
        return descriptor
    except BaseException:
        os.close(descriptor)
        raise


def _step(folder: int, part: str, mode: int | None) -> int:
    """Open one component. If it is missing, create it with `mode`, or fail if that is None."""
    try:
        return _opened(folder, part)
    except FileNotFoundError:
        if mode is None:
            raise
        os.mkdir(part, 0o700, dir_fd=folder)
        os.chmod(part, mode, dir_fd=folder)
        return _opened(folder, part)


def _opened(folder: int, part: str) -> int:
    descriptor = os.open(part, _STEP, dir_fd=folder)
    if _is_link(descriptor):
        os.close(descriptor)
        raise ConfigError(f"{part!r} became a link while the volume was being mounted")
    return descriptor


def _is_link(descriptor: int) -> bool:
    return stat.S_ISLNK(os.fstat(descriptor).st_mode)


def copy(source: str, target: str) -> str:
    """Copy a subPath that cannot be bind-mounted, and that an update of its volume would delete."""
    os.makedirs(os.path.dirname(target), mode=0o750, exist_ok=True)
    if os.path.isdir(target):
        shutil.rmtree(target)
    elif os.path.exists(target):
        os.unlink(target)
    if os.path.isdir(source):
        return shutil.copytree(source, target, symlinks=True)
    return shutil.copy(source, target)


def _clear(target: str) -> None:
    """Remove an old bind mount. A container that still uses it keeps its own mount."""
    mounting.unmount(target)
    if os.path.isdir(target):
        os.rmdir(target)
    else:
        os.unlink(target)


def bind(descriptor: int, target: str) -> None:
    """Bind-mount a descriptor at `target`, unless the same file is already mounted there.

    A mount that was made for an earlier container may be stale, because a ConfigMap update replaces
    its files.
    """
    if mounting.is_mounted(target):
        if os.path.samestat(os.stat(target), os.fstat(descriptor)):
            return
        _clear(target)
    source = f"/proc/self/fd/{descriptor}"
    os.makedirs(os.path.dirname(target), mode=0o750, exist_ok=True)
    if os.path.isdir(source):
        os.makedirs(target, exist_ok=True)
    else:
        os.close(os.open(target, os.O_WRONLY | os.O_CREAT, 0o600))
    mounting.bind(source, target)
