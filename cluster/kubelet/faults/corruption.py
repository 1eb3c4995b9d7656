"""A fault that permanently damages the stored files of a pod's volume."""

from __future__ import annotations

import asyncio
import contextlib
import os
import random
import stat
from collections.abc import Iterator

from actors.errors import ActorError
from actors.injection import Injection, Undo
from cluster.engine.system import linux
from cluster.kubelet.containers.environment import ConfigError
from cluster.kubelet.faults import stopping, volume_io
from cluster.kubelet.faults.helpers import io_rules
from cluster.kubelet.faults.helpers.unsynced import SECTOR_BYTES
from cluster.kubelet.faults.targets import TargetPod
from cluster.kubelet.volumes import sub_paths

_NAMED_MAX = 5


class _Files:
    """The files that a fault may damage. Raises ActorError if its settings cannot work."""

    def __init__(self, pod: TargetPod, injection: Injection) -> None:
        path = self.mount_path = volume_io.normal(injection.settings["mount_path"])
        glob = volume_io.checked_glob(injection.settings["path"], path)
        mounts = {
            point: mount
            for name in reversed(pod.names)
            for point, mount in volume_io.mounts(pod.spec(name)).items()
            if not mount.get("readOnly")
        }
        if path not in mounts:
            known = ", ".join(mounts) or "none"
            raise ActorError(f"{path} is not a writable mountPath in {pod}; it has: {known}")
        name, self._sub_path = mounts[path]["name"], mounts[path].get("subPath", "")
        self._root = pod.node.volumes.writable_path(pod.runner.uid, name)
        if not self._root or mounts[path].get("subPathExpr"):
            raise ActorError(
                f"{path} in {pod} is read-only or uses subPathExpr; choose another volume"
            )
        volume = next(each for each in pod.runner.pod["spec"]["volumes"] if each["name"] == name)
        if "hostPath" in volume and not glob:
            raise ActorError(
                f"{path} in {pod} has the host's files; name those to damage in `path`"
            )
        self._pattern = io_rules.compile_glob(glob)

    def find(self) -> Iterator[tuple[str, str]]:
        """Yield the paths of each matching file that has data, in the container and on the host."""
        top = sub_paths.resolve(self._root, self._sub_path, self.mount_path)
        for directory, _, names in os.walk(top):
            for real in (os.path.join(directory, name) for name in names):
                shown = os.path.join(self.mount_path, os.path.relpath(real, top))
                with contextlib.suppress(FileNotFoundError):
                    if self._pattern.fullmatch(shown) and _has_data(os.lstat(real)):
                        yield shown, real

    @contextlib.contextmanager
    def open(self, real: str) -> Iterator[int]:
        """Open a file without following a link that a container may have swapped in."""
        with contextlib.ExitStack() as stack:
            located = sub_paths.open_inside(self._root, real, make=False)
            stack.callback(os.close, located)
            if not _has_data(os.fstat(located)):
                raise FileNotFoundError(real)
            descriptor = os.open(linux.path_of(located), os.O_RDWR)
            stack.callback(os.close, descriptor)
            yield descriptor


def _has_data(status: os.stat_result) -> bool:
    return stat.S_ISREG(status.st_mode) and status.st_size > 0


def check(pod: TargetPod, injection: Injection) -> None:
    _Files(pod, injection)
    if injection.settings["restart"]:
        stopping.check_failure(pod)


async def corrupt(pod: TargetPod, injection: Injection) -> Undo:
    files = _Files(pod, injection)
    try:
        if not await asyncio.to_thread(any, files.find()):
            where = injection.settings["path"] or files.mount_path
            raise ActorError(f"{pod} has no data in {where}; check the path, or raise `after`")
        with contextlib.ExitStack() as stack:
            if injection.settings["restart"]:
                stack.callback(pod.runner.hold(pod.names))
                await stopping.end_containers(pod)
            await asyncio.to_thread(_damage, files, injection)
    except (OSError, ConfigError) as error:
        raise ActorError(f"failed to corrupt the files of {pod}: {error}") from error
    return lambda: None


def _damage(files: _Files, injection: Injection) -> None:
    settings = injection.settings
    randomness, candidates = random.Random(settings["seed"]), sorted(files.find())
    chosen = randomness.sample(candidates, min(settings["files"], len(candidates)))
    for number, (shown, real) in enumerate(chosen):
        name = shown if number < _NAMED_MAX else "other files"
        with contextlib.suppress(FileNotFoundError), files.open(real) as file:
            size = os.fstat(file).st_size
            if settings["effect"] == "Truncate":
                removed = min(size, settings["bytes"]) or size - _used_offset(
                    file, size, randomness
                )
                os.ftruncate(file, size - removed)
                injection.observed[f"bytes cut from {name}"] += removed
                continue
            for offset in {_used_offset(file, size, randomness) for _ in range(settings["bits"])}:
                mask = 1 << randomness.randrange(8)
                flipped = bytes(byte ^ mask for byte in os.pread(file, 1, offset))
                injection.observed[f"bits flipped in {name}"] += os.pwrite(file, flipped, offset)


def _used_offset(file: int, size: int, randomness: random.Random) -> int:
    """Choose an offset outside the zeros with which a file was preallocated."""
    offset = randomness.randrange(max(1, size))
    while offset and not any(os.pread(file, SECTOR_BYTES, offset)):
        offset = randomness.randrange(offset)
    return offset
