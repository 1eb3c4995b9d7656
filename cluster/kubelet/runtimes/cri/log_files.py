"""Rotates container log files by size, and keeps a limited number of rotated files."""

from __future__ import annotations

import contextlib
import logging
import os
from collections.abc import Awaitable, Callable

from cluster.kubelet.runtimes.cri.client import CriError

log = logging.getLogger(__name__)


class LogFiles:
    """Rotates container logs from PATH to PATH.1, and then calls `reopen(container_id)`."""

    def __init__(
        self, size_bytes_max: int, files_max: int, reopen: Callable[[str], Awaitable[None]]
    ) -> None:
        self._size_bytes_max, self._files_max, self._reopen = size_bytes_max, files_max, reopen

    async def rotate(self, container_id: str, path: str) -> None:
        """Rotate a log that is too large. If the runtime cannot reopen it, the rename is undone."""
        try:
            if os.stat(path).st_size < self._size_bytes_max:
                return
        except FileNotFoundError:
            return
        self._shift(path)
        try:
            await self._reopen(container_id)
        except CriError as error:
            log.warning("failed to rotate the log of container %s: %s", container_id, error)
            os.replace(f"{path}.1", path)

    def _shift(self, path: str) -> None:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(f"{path}.{self._files_max - 1}")
        for number in range(self._files_max - 2, -1, -1):
            with contextlib.suppress(FileNotFoundError):
                os.replace(f"{path}.{number}" if number else path, f"{path}.{number + 1}")
