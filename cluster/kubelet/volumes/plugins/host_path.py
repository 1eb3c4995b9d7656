"""hostPath and local volumes, which use existing paths on the node."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
import os
import stat
from pathlib import Path

from cluster.engine.system import directories
from cluster.kubelet.containers.environment import ConfigError
from cluster.kubelet.host.node_paths import HOST_LOGS, NodePaths
from cluster.kubelet.volumes import mounting
from cluster.kubelet.volumes.plugin import MountedVolume, VolumeSpec

log = logging.getLogger(__name__)

_CREATING_KINDS = ("", "DirectoryOrCreate", "FileOrCreate")
_MACHINE_ID = "/etc/machine-id"
"""Log collectors require this file, which a host that is itself a container often lacks."""


class HostPath:
    """The hostPath plugin.

    It never applies fsGroup or removes files, as they belong to the host.
    """

    name = "kubernetes.io/host-path"

    def __init__(self, paths: NodePaths) -> None:
        self._paths = paths
        self._machine_id = os.path.join(paths.substitutes, "machine-id")

    def owns(self, wanted: VolumeSpec) -> bool:
        return False

    def supports(self, wanted: VolumeSpec) -> bool:
        return wanted.source.get("hostPath") is not None

    def plan(self, wanted: VolumeSpec) -> MountedVolume:
        uid, path = wanted.pod["metadata"]["uid"], str(wanted.source["hostPath"]["path"])
        kind = wanted.source["hostPath"].get("type") or ""
        creates = kind in _CREATING_KINDS and path != _MACHINE_ID
        place, read_only = self._paths.of_volume(path, creates=creates)
        if place == _MACHINE_ID and not os.path.exists(place):
            place = self._machine_id
        inside = self._paths.below(path)
        return MountedVolume(
            self.name, uid, wanted.name, wanted.identity, place, read_only, inside=inside
        )

    async def set_up(self, wanted: VolumeSpec, placed: MountedVolume) -> None:
        source = wanted.source["hostPath"]
        if placed.path.startswith(f"{self._paths.substitutes}/"):
            self._prepare_substitute(source["path"], placed)
        try:
            _check(placed.path, source.get("type") or "")
        except PermissionError:
            raise ConfigError(
                f"the node's user may not access hostPath {source['path']}: change its mode, "
                f"or use another directory with `raykube up --mount DIRECTORY:{source['path']}`"
            ) from None
        for name, folder in placed.inside.items():
            directories.create(folder)
            try:
                directories.create(os.path.join(placed.path, name))
            except OSError as error:  # The rest of the volume is still usable.
                log.warning("hostPath %s lacks the node's %s: %s", source["path"], name, error)

    def _prepare_substitute(self, path: str, placed: MountedVolume) -> None:
        log.info("the node cannot create hostPath %s on the host, and uses %s", path, placed.path)
        directories.create(self._paths.substitutes)
        directories.create(self._paths.own_logs)
        if host_logs := self._paths.below("/var/log").get(HOST_LOGS):
            _link_host_logs(self._paths.own_logs, host_logs)
        if placed.path == self._machine_id and not os.path.exists(placed.path):
            identifier = hashlib.sha256(f"{os.uname().nodename}:{placed.path}".encode())
            Path(placed.path).write_text(f"{identifier.hexdigest()[:32]}\n", encoding="ascii")
            os.chmod(placed.path, 0o444)

    async def tear_down(self, placed: MountedVolume, last: bool) -> None:
        return

    async def expand(self, wanted: VolumeSpec, placed: MountedVolume) -> int | None:
        return None


class Local:
    """The plugin for `local` PersistentVolumes, whose path is a directory or block device.

    The path must already exist. A device with volumeMode Filesystem is mounted separately in each
    pod's directory.
    """

    name = "kubernetes.io/local-volume"

    def __init__(self, paths: NodePaths | None = None) -> None:
        self._paths = paths

    def owns(self, wanted: VolumeSpec) -> bool:
        return True

    def supports(self, wanted: VolumeSpec) -> bool:
        return wanted.source.get("local") is not None

    def plan(self, wanted: VolumeSpec) -> MountedVolume:
        uid, path = wanted.pod["metadata"]["uid"], str(wanted.source["local"]["path"])
        if ".." in path.split("/"):
            raise ConfigError(f"local volume {wanted.identity}: the path must not have '..'")
        path, read_only = self._paths.of_volume(path) if self._paths else (path, False)
        device = {} if wanted.block or not _is_device(path) else {"device": path}
        place = wanted.folder if device else path
        return MountedVolume(
            self.name, uid, wanted.name, wanted.identity, place, read_only, details=device
        )

    async def set_up(self, wanted: VolumeSpec, placed: MountedVolume) -> None:
        if device := placed.details.get("device"):
            kind = wanted.source["local"].get("fsType") or ""
            options = wanted.source.get("mountOptions") or ()
            await asyncio.to_thread(mounting.mount_device, device, placed.path, kind, options)
            return
        if not os.path.exists(placed.path):
            raise ConfigError(f'path "{placed.path}" does not exist')
        mode = os.stat(placed.path).st_mode
        if wanted.block and not stat.S_ISBLK(mode):
            raise ConfigError(f'path "{placed.path}" is not a block device')
        if not wanted.block and not stat.S_ISDIR(mode):
            raise ConfigError(f'path "{placed.path}" is not a directory')

    async def tear_down(self, placed: MountedVolume, last: bool) -> None:
        if placed.details.get("device"):
            await asyncio.to_thread(mounting.unmount, placed.path)
            with contextlib.suppress(FileNotFoundError):
                os.rmdir(placed.path)

    async def expand(self, wanted: VolumeSpec, placed: MountedVolume) -> int | None:
        return None


def _link_host_logs(own_logs: str, host_logs: str) -> None:
    """Show the host's logs in a node's own /var/log. Unlike mounts, links survive a rotation."""
    names = set(os.listdir(host_logs)) - {"pods", "containers", HOST_LOGS}
    for entry in Path(own_logs).iterdir():
        is_ours = entry.is_symlink() and entry.readlink() == Path(HOST_LOGS, entry.name)
        if is_ours and entry.name not in names:
            entry.unlink()
    for name in names:
        with contextlib.suppress(FileExistsError):
            Path(own_logs, name).symlink_to(Path(HOST_LOGS, name))


def _is_device(path: str) -> bool:
    return os.path.exists(path) and stat.S_ISBLK(os.stat(path).st_mode)


def _check(path: str, kind: str) -> None:
    """Check or create a path as its hostPath type requires.

    If no type is set, a missing path is created as a directory.
    """
    if kind == "DirectoryOrCreate" or (not kind and not os.path.lexists(path)):
        directories.create(path)
    if kind == "FileOrCreate" and not os.path.exists(path):
        os.close(os.open(path, os.O_WRONLY | os.O_CREAT, 0o644))
        os.chmod(path, 0o644)
    try:
        mode = os.stat(path).st_mode
    except (FileNotFoundError, NotADirectoryError):
        raise ConfigError(f"hostPath {path} does not exist") from None
    for prefix, matches, text in _KINDS:
        if kind.startswith(prefix) and not matches(mode):
            raise ConfigError(f"hostPath type check failed: {path} is not a {text}")


_KINDS = (
    ("Directory", stat.S_ISDIR, "directory"),
    ("File", stat.S_ISREG, "file"),
    ("Socket", stat.S_ISSOCK, "socket file"),
    ("CharDevice", stat.S_ISCHR, "character device"),
    ("BlockDevice", stat.S_ISBLK, "block device"),
)
