"""Extends the FUSE file system to track the writes that a power cut would lose.

The kernel does not pass `sync` and `syncfs` to FUSE servers, but it writes back dirty mappings. A
detector process therefore keeps one page of a virtual file dirty, and a write of that page means
that everything is durable. This also follows the kernel's periodic writeback.
"""

from __future__ import annotations

import mmap
import os
import socket
from typing import Any, NoReturn

from actors import syscalls
from cluster.kubelet.faults.helpers.io_rules import IoRules
from cluster.kubelet.faults.helpers.passthrough import File, Passthrough, calling_thread
from cluster.kubelet.faults.helpers.unsynced import UnsyncedWrites
from cluster.kubelet.runtimes.helpers import linux

_SENSOR = "/.raykube-sync"


def detect_syncs(mount: int, server: socket.socket) -> NoReturn:
    """Make the page dirty again whenever the server asks. Call this in a newly forked process."""
    try:
        linux.close_files_except(mount, server.fileno())
        page = mmap.mmap(os.open(_SENSOR[1:], os.O_RDWR, dir_fd=mount), 1)
        while True:
            page[0] = 1
            server.send(b".")
            if not server.recv(1):
                break
    finally:
        os._exit(0)


class LossyFiles(Passthrough):
    def __init__(
        self, rules: IoRules, own_descriptors: int, detector: socket.socket, detector_pid: int
    ) -> None:
        super().__init__(rules, own_descriptors)
        self.unsynced = UnsyncedWrites(own_descriptors)
        self._detector, self._detector_pid = detector, detector_pid
        self._sensor = syscalls.memfd_create("sensor")
        self._paths[self._sensor] = _SENSOR
        os.ftruncate(self._sensor, 1)

    def init_with_config(self, _connection: Any, config: Any) -> None:
        super().init_with_config(_connection, config)
        config.entry_timeout = 1  # Each access to a path still needs a getattr, which can fail.

    def await_detector(self) -> bool:
        """Wait until the page is dirty. Return False if the detector has exited."""
        is_alive = bool(self._detector.recv(1))
        self.unsynced.forget_all()  # A sync may have gone unnoticed while the page was clean.
        return is_alive

    def _resolve(self, file: File) -> File:
        is_sensor = file == _SENSOR and calling_thread() == self._detector_pid
        return self._sensor if is_sensor else super()._resolve(file)

    def _begin(self, method: str, file: File) -> str:
        return super()._begin("" if file == self._sensor else method, file)

    def _open(self, method: str, path: str, flags: int, mode: int = 0) -> int:
        if self._resolve(path) == self._sensor:
            return self._sensor
        descriptor = super()._open(method, path, flags, mode)
        if flags & os.O_TRUNC:
            self.unsynced.truncated(os.fstat(descriptor))
        return descriptor

    def write(self, _path: None, data: bytes, offset: int, info: Any) -> int:
        if info.fh != self._sensor:
            return super().write(_path, data, offset, info)
        self.unsynced.forget_all()
        self._detector.send(b".")
        return len(data)

    def _write(self, descriptor: int, data: bytes, offset: int) -> int:
        return self.unsynced.write(descriptor, data, offset)

    def truncate(self, file: File, length: int) -> None:
        super().truncate(file, length)
        self.unsynced.truncated(os.stat(self._resolve(file)))

    def fsync(self, _path: None, only_data: int, info: Any) -> None:
        super().fsync(_path, only_data, info)
        self.unsynced.forget(os.fstat(info.fh))

    def _deleted(self, path: str, status: os.stat_result) -> None:
        super()._deleted(path, status)
        self.unsynced.forget(status)
