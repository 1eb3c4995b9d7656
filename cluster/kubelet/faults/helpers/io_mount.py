"""Mounts a FUSE file system over a volume, in the mount namespace of one container.

The helper's record contains the `volume_path`, and a `subtype` by which an abandoned mount can be
found and removed.
"""

from __future__ import annotations

import contextlib
import os
import socket

from cluster.engine.executors import become
from cluster.engine.system import linux, paths
from cluster.kubelet.faults.helpers import io_server, open_files, serving
from cluster.kubelet.faults.helpers.io_remote import RemoteRules
from cluster.kubelet.faults.helpers.serving import Rules, Target

_UMOUNT_NOFOLLOW = 8
_SERVER_TIMEOUT_S = 10.0


class FaultyVolume(RemoteRules):
    def __init__(self, target: Target) -> None:
        super().__init__(target)
        self._path: str = target.record["volume_path"]
        self._mount: int | None = None
        self._open_paths = open_files.in_volume(target.pid, self._path)
        self._proc = os.open("/proc", os.O_PATH | os.O_DIRECTORY)
        self._root = os.open("root", os.O_PATH | os.O_DIRECTORY, dir_fd=target.proc)
        self._namespace = os.open("ns/mnt", os.O_RDONLY, dir_fd=target.proc)
        linux.enter_owner_of(linux.path_of(self._namespace))
        self._device = os.open("/dev/fuse", os.O_RDWR)  # In the user namespace of the mount.
        become.seal()
        linux.enter_namespace(self._namespace, "mnt")

    def apply(self, rules: Rules) -> None:
        for key in rules.keys() - self._rules.keys():
            if path := open_files.bypassing(self._open_paths, rules[key]["path"]):
                self.warning = (
                    f"{path} was open before the fault, which does not affect I/O through it; use "
                    "`raykube chaos run --prepare-volumes`"
                )
        super().apply(rules)

    def _connect(self) -> None:
        with paths.resolve(self._root, self._path) as found:
            self._cover(found.descriptor)

    def close(self) -> None:
        """Detach the FUSE mount. It stays alive until its open files are closed."""
        with contextlib.suppress(OSError):  # The container may have exited.
            if self._mount is None:
                self._detach_abandoned()
            else:
                os.fchdir(self._proc)
                linux.unmount(f"self/fd/{self._mount}", linux.MNT_DETACH)

    def _cover(self, directory: int) -> None:
        os.fchdir(directory)
        volume, mount = io_server.create_mounts(self._device, self.target.record["subtype"])
        server, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        if os.fork() == 0:
            io_server.run(self.target, volume, self._device, self._proc, theirs)
        theirs.close()
        os.close(self._device)
        os.close(volume)
        os.fstat(mount)  # This waits for the server, and fails if the server has exited.
        server.settimeout(_SERVER_TIMEOUT_S)
        self._server = server
        self.tick()
        linux.attach_mount(mount, directory)
        self._mount = mount

    def _detach_abandoned(self) -> None:
        for line in self.target.read("mountinfo").split("\n"):
            if f" - fuse.{self.target.record['subtype']} " in line:
                point = open_files.unescape(line.split(" ")[4])
                parent, name = os.path.split(point)
                with paths.resolve(self._root, parent) as found:
                    os.fchdir(found.descriptor)
                linux.unmount(name, linux.MNT_DETACH | _UMOUNT_NOFOLLOW)


if __name__ == "__main__":
    serving.main(FaultyVolume)
