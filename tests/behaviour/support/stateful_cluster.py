"""A cluster with objects, a Secret and volume data, for tests of lifecycle operations."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
import uuid
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import other_user
from patience import eventually, seconds

from actors import control
from actors.control import messages
from cluster.handle.cluster import Cluster
from cluster.lifecycle import intents

SMALL = ("--members=1", "--nodes=1", "--no-metrics", "--no-ingress")
WORKLOAD = """
{apiVersion: v1, kind: Secret, metadata: {name: kept}, data: {word: c2VjcmV0}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: kept}
spec: {storageClassName: local, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: kept}
spec:
  selector: {matchLabels: {app: kept}}
  template:
    metadata: {labels: {app: kept}}
    spec:
      volumes: [{name: data, persistentVolumeClaim: {claimName: kept}}]
      containers:
      - name: main
        image: any
        command: [sh, -c, "trap 'exit 0' TERM; sleep 100000 & wait"]
        volumeMounts: [{name: data, mountPath: /data}]
"""


@dataclass
class StatefulCluster:
    home: Path
    user: int | None = None
    environment: dict[str, str] = field(default_factory=dict)
    uids: dict[str, str] = field(default_factory=dict)

    @property
    def directory(self) -> Path:
        return self.home / "clusters/default"

    def python(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-P", *arguments]
        own = {"RAYKUBE_HOME": str(self.directory.parent), "KUBECONFIG": f"{self.home}/kubeconfig"}
        if self.user is not None:
            command = other_user.command(self.user, *command)
            own |= {"HOME": str(self.home), "USER": "ordinary"}
        environment = os.environ | own | self.environment
        return subprocess.run(
            command,
            env=environment,
            cwd=self.home,
            capture_output=True,
            text=True,
            timeout=seconds(400),
        )

    def raykube(self, *words: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        done = self.python("-c", "from cluster.cli.main import main; main()", *words)
        assert done.returncode == code, f"{words}: {done.stdout}{done.stderr}"
        return done

    def api(self) -> contextlib.closing[Cluster]:
        return contextlib.closing(Cluster(self.home / "kubeconfig", None))

    def components(self) -> dict[str, Any]:
        return control.call(str(self.directory), messages.GetStatus())

    def fill(self) -> None:
        with self.api() as api:
            self.uids = {each["kind"]: each["metadata"]["uid"] for each in api.apply(WORKLOAD)}
            api.wait_ready("deploy", "kept", timeout_s=seconds(120))
            api.kubectl("exec", "deploy/kept", "--", "sh", "-c", "echo written once > /data/file")

    def assert_whole(self, *, volume: bool = True) -> None:
        """Assert that no operation is unfinished, all components are ready, and no data is lost."""
        assert intents.unfinished(str(self.directory)) == []
        eventually(lambda: all(each["ready"] for each in self.components().values()))
        with self.api() as api:
            assert {
                kind: api.get(kind, "kept")["metadata"]["uid"] for kind in self.uids
            } == self.uids
            assert api.get("secret", "kept")["data"] == {"word": "c2VjcmV0"}
            api.patch("secret", "kept", {"metadata": {"labels": {"write": uuid.uuid4().hex}}})
            if volume:
                read = partial(api.kubectl, "exec", "deploy/kept", "--", "cat", "/data/file")
                assert eventually(read, usual_s=120) == "written once\n"

    def print_logs(self) -> None:
        for log in self.directory.glob("logs/*.log"):
            print(f"--- {log.name}\n{log.read_text(errors='replace')[-1500:]}")

    def processes(self) -> dict[int, str]:
        """Return the command line of each process that has inherited this cluster's home."""
        marker, commands = f"RAYKUBE_HOME={self.directory.parent}".encode(), {}
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if marker in (process / "environ").read_bytes().split(b"\0"):
                    commands[int(process.name)] = (process / "cmdline").read_text(errors="replace")
        return commands


@contextlib.contextmanager
def temporary(user: int | None = None) -> Iterator[StatefulCluster]:
    """Yield a cluster that has not been created yet, and delete it afterwards."""
    cluster = StatefulCluster(Path(tempfile.mkdtemp(prefix="rk-")), user)
    os.chown(cluster.home, user or 0, user or 0)
    try:
        yield cluster
    except BaseException:
        cluster.print_logs()
        raise
    finally:
        cluster.raykube("down", "--all")
        shutil.rmtree(cluster.home)
