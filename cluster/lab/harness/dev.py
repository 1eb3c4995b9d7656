"""`dev_cluster`: a complete control plane and simulated nodes in one child process of the test."""

from __future__ import annotations

import abc
import contextlib
import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from actors.hosts.python_environment import child_environment
from actors.injection import Evidence, Injection
from cluster.handle.cluster import Cluster

_PROGRAM = "cluster.lab.harness.dev_server"
AUDIT_POLICY = "audit-policy.yaml"


@contextlib.contextmanager
def dev_cluster(nodes: int = 1, audit_policy: str = "") -> Iterator[Cluster]:
    """Run an API server, controllers, a scheduler and an in-memory store for the block.

    Pods become Running but execute nothing. The components are `api-server`, `controller-manager`,
    `scheduler` and `nodes`. With an audit policy (YAML text), requests are logged to `audit.log`
    next to the kubeconfig. Everything is removed when the block or the test process exits.
    """
    with tempfile.TemporaryDirectory(prefix="raykube-dev-") as folder:
        if audit_policy:
            Path(folder, AUDIT_POLICY).write_text(audit_policy, encoding="utf-8")
        process = _SpawnedProcess(Path(folder), nodes)
        try:
            cluster = Cluster(Path(folder, "kubeconfig"), process)
            yield cluster
            cluster.close()
        finally:
            process.down()


class DevProcess(abc.ABC):
    """Controls a `DevServer` in another process."""

    def take(self, component: str) -> None:
        self._ask("stop", component)

    def give_back(self, component: str) -> None:
        self._ask("start", component)

    def inject(self, injection: Injection) -> list[Evidence]:
        fields = injection.fault, dict(injection.settings), injection.for_s, injection.id
        return [*self._ask("inject", "api-server", *fields).values()]

    @abc.abstractmethod
    def _ask(self, *request: Any) -> Any:
        """Return the response to a request. Raises ValueError if the response is an error."""


class _SpawnedProcess(DevProcess):
    """The cluster's process. It reads commands from standard input and exits when that closes."""

    def __init__(self, folder: Path, nodes: int) -> None:
        command = [sys.executable, "-P", "-m", _PROGRAM, str(folder), str(nodes)]
        self._log = folder / "log"
        with self._log.open("wb") as log:
            pipe = subprocess.PIPE
            self._process = subprocess.Popen(
                command, stdin=pipe, stdout=pipe, stderr=log, text=True, env=child_environment()
            )
        self._read()

    def _ask(self, *request: Any) -> Any:
        assert self._process.stdin is not None
        self._process.stdin.write(json.dumps(request) + "\n")
        self._process.stdin.flush()
        return self._read()

    def _read(self) -> Any:
        assert self._process.stdout is not None
        answer = self._process.stdout.readline()
        if not answer:
            raise RuntimeError(
                f"the cluster's process exited:\n{self._log.read_text(errors='replace')}"
            )
        result = json.loads(answer)
        if result and isinstance(result, str):
            raise ValueError(result)
        return result

    def down(self) -> None:
        """Kill the cluster's process. It has no state that needs saving."""
        self._process.kill()
        if self._process.stdin is not None and not self._process.stdin.closed:
            self._process.communicate()
