"""Reads containers' termination messages from their file or from the end of their log."""

from __future__ import annotations

import os

from cluster.engine.interface.containers import Container
from cluster.kubelet.containers import logs
from cluster.machinery.meta import Object

SIZE_BYTES_MAX = 4096
_LOG_LINES_MAX, _LOG_SIZE_BYTES_MAX = 80, 2048


class TerminationMessages:
    """Reads the termination messages of one pod."""

    def __init__(self, data_dir: str, uid: str) -> None:
        self._folder = os.path.join(data_dir, "pods", uid, "messages")

    def file(self, name: str, attempt: int) -> str:
        return os.path.join(self._folder, name, str(attempt))

    def read(self, container: Object, ended: Container) -> str:
        try:
            with open(self.file(ended.name, ended.attempt), "rb") as file:
                file.seek(max(0, os.fstat(file.fileno()).st_size - SIZE_BYTES_MAX))
                text = file.read(SIZE_BYTES_MAX).decode(errors="replace")
        except FileNotFoundError:
            return ""
        wants_log = container.get("terminationMessagePolicy") == "FallbackToLogsOnError"
        if not text and wants_log and ended.exit_code != 0:
            return logs.last_text(ended.log_path, _LOG_LINES_MAX, _LOG_SIZE_BYTES_MAX)
        return text
