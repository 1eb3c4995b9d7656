"""Runs an operator as a local process with KUBECONFIG set, and kills and restarts it."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from cluster.engine.system import linux

LAST_LINES = 15
OUTPUT_BYTES_MAX = 1 << 20


def _end_with_parent() -> None:
    linux.prctl(linux.PR_SET_PDEATHSIG, signal.SIGKILL)


class OperatorProcess:
    """An operator process in its own session, so that its children are killed with it."""

    def __init__(
        self, command: Sequence[str], environment: Mapping[str, str], folder: str, log: Path
    ) -> None:
        self._command, self._folder, self._log = command, folder, log
        self._environment = {**os.environ, **environment}
        self._process: subprocess.Popen[bytes] | None = None
        self._read_bytes = 0
        self.ended: list[int] = []
        """The exit codes from each time that the operator exited by itself."""

    def start(self) -> None:
        """Start the operator. Raises OSError if the program does not exist."""
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(
                self._command, env=self._environment, cwd=self._folder, start_new_session=True,
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, preexec_fn=_end_with_parent,
            )  # fmt: skip

    def kill(self) -> None:
        if self._process is not None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()
            self._process = None

    def tend(self) -> None:
        """Restart the operator if it has exited, as a kubelet would."""
        if self._process is not None and self._process.poll() is not None:
            self.ended.append(self._process.returncode)
            self.kill()
            self.start()

    @property
    def pid(self) -> int | None:
        return None if self._process is None else self._process.pid

    def read_output(self) -> str:
        """Return the output since the last call, or its end if there is too much."""
        with self._log.open("rb") as log:
            log.seek(max(self._read_bytes, self._log.stat().st_size - OUTPUT_BYTES_MAX))
            output, self._read_bytes = log.read(OUTPUT_BYTES_MAX), log.tell()
        return output.decode(errors="replace")

    @property
    def last_output(self) -> str:
        return "\n".join(self._log.read_text(errors="replace").splitlines()[-LAST_LINES:])
