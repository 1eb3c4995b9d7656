"""Mounts a FUSE file system over a volume, in the mount namespace of one container.

The helper's record contains the `volume_path`, and a `subtype` by which an abandoned mount can be
found and removed.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import socket

from cluster.kubelet.faults.helpers import io_server, serving
from cluster.kubelet.faults.helpers.serving import Rules, Target
from cluster.kubelet.runtimes.helpers import become, linux, paths

_UMOUNT_NOFOLLOW = 8
_SERVER_TIMEOUT_S = 10.0


class FaultyVolume(serving.Effect):
    def __init__(self, target: Target) -> None:
        super().__init__(target)
        self._path: str = target.record["volume_path"]
        self._rules: Rules = {}
        self._mount: int | None = None
        self._server: socket.socket | None = None
        if users := _processes_using(target, self._path):
            self.warning = (
                f"{users} process(es) opened files or directories of {self._path} before the "
                "fault, which does not affect I/O through those"
            )
        self._proc = os.open("/proc", os.O_PATH | os.O_DIRECTORY)
        self._root = os.open("root", os.O_PATH | os.O_DIRECTORY, dir_fd=target.proc)
        self._namespace = os.open("ns/mnt", os.O_RDONLY, dir_fd=target.proc)
        linux.enter_owner_of(linux.path_of(self._namespace))
        self._device = os.open("/dev/fuse", os.O_RDWR)  # In the user namespace of the mount.
        become.seal()
        linux.enter_namespace(self._namespace, "mnt")

    def apply(self, rules: Rules) -> None:
        self._rules = rules
        if self._server is None:
            with paths.resolve(self._root, self._path) as found:
                self._cover(found.descriptor)
        self.tick()

    def tick(self) -> None:
        if self._server is None:
            return
        try:
            # A process that waits for a delayed operation cannot exit.
            self._server.send(json.dumps({} if self.target.is_dying() else self._rules).encode())
            observed = json.loads(self._server.recv(serving.MESSAGE_BYTES_MAX))
        except (OSError, ValueError):
            if self.target.is_dying():
                return
            raise OSError("the file server has exited or does not respond") from None
        for key, counts in observed.items():
            for what, count in counts.items():
                self.observed[key][what] += count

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
        volume = linux.clone_mount(".")
        linux.restrict(volume, linux.ATTR_NODEV)  # No device cgroup applies to the server.
        flags = os.fstatvfs(directory).f_flag & (linux.MS_RDONLY | linux.MS_NOEXEC)
        options = (
            f"fd={self._device} rootmode=40000 user_id={os.getuid()} group_id={os.getgid()} "
            f"subtype={self.target.record['subtype']} allow_other default_permissions"
        )
        mount = linux.new_mount("fuse", flags | linux.MS_NOSUID | linux.MS_NODEV, options.split())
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
                point = re.sub(r"\\(\d{3})", lambda code: chr(int(code[1], 8)), line.split(" ")[4])
                parent, name = os.path.split(point)
                with paths.resolve(self._root, parent) as found:
                    os.fchdir(found.descriptor)
                linux.unmount(name, linux.MNT_DETACH | _UMOUNT_NOFOLLOW)


def _processes_using(target: Target, path: str) -> int:
    """Count the container's processes that have an open file or working directory below `path`."""
    namespace, count = os.stat("ns/mnt", dir_fd=target.proc), 0
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            if os.path.samestat(os.stat(f"/proc/{pid}/ns/mnt"), namespace):
                links = ["cwd", *(f"fd/{name}" for name in os.listdir(f"/proc/{pid}/fd"))]
                opened = (os.readlink(f"/proc/{pid}/{link}") for link in links)
                count += any(f"{each}/".startswith(f"{path}/") for each in opened)
    return count


if __name__ == "__main__":
    serving.main(FaultyVolume)
