"""Forwards a FUSE client's file locks to the real files, so that other users also see them."""

from __future__ import annotations

import errno
import fcntl
import os
import struct
import threading
import time
from collections.abc import Callable
from typing import NamedTuple

FLOCK = struct.Struct("hhqqi4x")
"""`struct flock`: type, whence, start, length and PID."""
_RETRY_S = 0.01


class _Holder(NamedTuple):
    descriptor: int
    opened_from: int


class FileLocks:
    """Holds file locks on behalf of FUSE clients.

    A POSIX lock belongs to a process, so a separate file descriptor is opened for each client
    process.
    """

    def __init__(self, own_descriptors: int, is_interrupted: Callable[[], bool]) -> None:
        """Create the lock table. `own_descriptors` is an open descriptor of /proc/self/fd."""
        self._own_descriptors, self._is_interrupted = own_descriptors, is_interrupted
        self._holders: dict[tuple[int, int, int], _Holder] = {}
        self._lock = threading.Lock()

    def flock(self, file: int, operation: int) -> None:
        may_wait = not operation & fcntl.LOCK_NB
        self._retry(lambda: fcntl.flock(file, operation | fcntl.LOCK_NB), may_wait)

    def posix(self, file: int, owner: int, command: int, request: bytes) -> bytes:
        """Execute F_GETLK, F_SETLK or F_SETLKW, and return the resulting `struct flock`."""
        kind, whence, start, length, _ = FLOCK.unpack(request)
        request, status = FLOCK.pack(kind, whence, start, length, 0), os.fstat(file)
        key = status.st_dev, status.st_ino, owner

        def call(own_command: int) -> bytes:
            with self._lock:
                if key not in self._holders:
                    self._holders[key] = _Holder(self._reopen(file), file)
                return fcntl.fcntl(self._holders[key].descriptor, own_command, request)

        if command == fcntl.F_GETLK:
            *found, _ = FLOCK.unpack(call(fcntl.F_OFD_GETLK))
            return FLOCK.pack(*found, 0)
        if (kind, start, length) == (fcntl.F_UNLCK, 0, 0):  # This is also sent for every close.
            with self._lock:
                if holder := self._holders.pop(key, None):
                    os.close(holder.descriptor)
        else:
            self._retry(lambda: call(fcntl.F_OFD_SETLK), command == fcntl.F_SETLKW)
        return request

    def release(self, file: int) -> None:
        with self._lock:
            for key in [k for k, holder in self._holders.items() if holder.opened_from == file]:
                os.close(self._holders.pop(key).descriptor)

    def _reopen(self, file: int) -> int:
        try:
            return os.open(str(file), os.O_RDWR, dir_fd=self._own_descriptors)
        except OSError:
            pass
        try:
            return os.open(str(file), os.O_RDONLY, dir_fd=self._own_descriptors)
        except OSError:
            return os.dup(file)

    def _retry(self, attempt: Callable[[], object], may_wait: bool) -> None:
        """Try to take a lock, and poll until it is free if `may_wait` is set.

        A blocking call is avoided because a FUSE client cannot be killed while it waits for a
        response.
        """
        while True:
            try:
                attempt()
                return
            except BlockingIOError:
                if not may_wait:
                    raise
            if self._is_interrupted():
                raise OSError(errno.EINTR, os.strerror(errno.EINTR))
            time.sleep(_RETRY_S)
