"""After a change of its host, a cluster works, or `status` names the cause and a working remedy."""

from __future__ import annotations

import os
import signal
import struct
import subprocess
import sys
import sysconfig
import time
import venv
from pathlib import Path

import jwt
import pytest
from patience import eventually, seconds
from stateful_cluster import SMALL, StatefulCluster, temporary

from cluster.cli.errors import NOT_READY
from cluster.lifecycle import intents
from cluster.lifecycle.progress import Progress

pytestmark = [
    pytest.mark.more,
    pytest.mark.cluster,
    pytest.mark.timeout(900),
    pytest.mark.needs("cluster", "pod-networks"),
]
HOUR_S = 3600
TOKEN = "/var/run/secrets/kubernetes.io/serviceaccount/token"
MAIN = "from cluster.cli.main import main; main()"


class WallClock:
    """Shifts the time that a cluster's processes read. The host's clock does not change."""

    def __init__(self, directory: Path) -> None:
        self._offset = directory / "offset"
        self._offset.write_bytes(bytes(8))
        self.library = directory / "wall_clock.so"
        source = Path(__file__).parents[1] / "support/wall_clock.c"
        options = "-shared", "-fPIC", f'-DOFFSET="{self._offset}"'
        subprocess.run(["cc", *options, "-o", self.library, source], check=True)

    def set(self, offset_s: int) -> None:
        with self._offset.open("r+b") as file:
            file.write(struct.pack("q", offset_s))


def roll_out(cluster: StatefulCluster) -> None:
    with cluster.api() as api:
        api.kubectl("set", "env", "deploy/kept", f"CHANGED={time.time()}")
        api.kubectl("rollout", "status", "deploy/kept", f"--timeout={seconds(60):.0f}s")
        eventually(lambda: len(api.list("pods")) == 1)
    cluster.raykube("status")


def token_offset_hours(cluster: StatefulCluster) -> int:
    """Return the offset of the clock at which the pod's token was issued."""
    with cluster.api() as api:
        token = api.kubectl("exec", "deploy/kept", "--", "cat", TOKEN)
    claims = jwt.decode(token, options={"verify_signature": False})
    return round((claims["iat"] - time.time()) / HOUR_S)


@pytest.mark.needs("cc")
def test_a_cluster_works_after_suspends_and_clock_steps(tmp_path: Path) -> None:
    clock = WallClock(tmp_path)
    backups = tmp_path / "backups"
    with temporary() as cluster:
        cluster.environment["LD_PRELOAD"] = str(clock.library)
        clock.set(2 * HOUR_S)
        cluster.raykube("up", *SMALL, "--backup-every=1h", f"--backup-dir={backups}")
        cluster.fill()
        eventually(lambda: any(backups.glob("*.db")), usual_s=90)

        clock.set(11 * HOUR_S)
        eventually(lambda: len([*backups.glob("*.db")]) == 2)
        eventually(lambda: token_offset_hours(cluster) == 11)
        roll_out(cluster)

        clock.set(0)
        eventually(lambda: token_offset_hours(cluster) == 0)
        roll_out(cluster)

        with intents.exclusive(str(cluster.directory), Progress()):  # This delays the renewal.
            clock.set(-30 * 24 * HOUR_S)
            assert "clock was set back" in cluster.raykube("status", code=NOT_READY).stderr
            with cluster.api() as api, pytest.raises(subprocess.CalledProcessError) as refusal:
                api.kubectl("get", "nodes")
            assert "tls: bad certificate" in refusal.value.stderr
        cluster.raykube("certificates", "renew")
        roll_out(cluster)
        cluster.assert_whole()


def kill_daemon(cluster: StatefulCluster, name: str) -> None:
    programs = {pid: line.partition("\0")[0] for pid, line in cluster.processes().items()}
    (pid,) = (pid for pid, program in programs.items() if program.endswith(f"/{name}"))
    os.kill(pid, signal.SIGKILL)


def status_errors(cluster: StatefulCluster) -> str:
    done = cluster.python("-c", MAIN, "status")
    return done.stderr if done.returncode else ""


@pytest.mark.parametrize("user", [None, pytest.param(12329, marks=pytest.mark.needs("other-user"))])
def test_status_names_a_lost_daemon_of_the_private_head(user: int | None) -> None:
    with temporary(user) as cluster:
        cluster.raykube("up", *SMALL)
        cluster.fill()

        kill_daemon(cluster, "raylet")
        eventually(lambda: "stopped, because Ray's raylet has exited" in status_errors(cluster))
        cluster.raykube("start")
        roll_out(cluster)

        kill_daemon(cluster, "gcs_server")
        eventually(lambda: "Ray's GCS has exited" in status_errors(cluster))
        cluster.raykube("stop")
        cluster.raykube("start")
        roll_out(cluster)
        cluster.assert_whole()


def test_status_names_a_moved_environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    environment = tmp_path / "environment"
    venv.create(environment, symlinks=True)
    (packages,) = environment.glob("lib/*/site-packages")
    packages.rmdir()
    packages.symlink_to(sysconfig.get_path("purelib"))
    with temporary() as cluster:
        with monkeypatch.context() as patch:
            patch.setattr(sys, "executable", str(environment / "bin/python"))
            cluster.raykube("up", *SMALL)
        environment.rename(tmp_path / "moved")
        eventually(lambda: f"{environment}/bin/python was moved" in status_errors(cluster))
        cluster.raykube("stop")
        cluster.raykube("start")
        cluster.fill()
