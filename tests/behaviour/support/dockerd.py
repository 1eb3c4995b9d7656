"""A private Docker daemon for tests, with its root, sockets and containerd in one directory."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
import time
from pathlib import Path

import gvisor
import image_archives
from containerd import ANY, IMAGE, PAUSE, shims
from patience import Limit, seconds

from cluster.engine.system import linux
from cluster.engine.system.host_mounts import mounts

DOCKERD = shutil.which("dockerd", path=f"{os.environ.get('PATH', '')}:/usr/sbin")


class Dockerd:
    """Runs from construction to `close`. It touches neither bridges nor iptables."""

    def __init__(self) -> None:
        self.folder = Path(tempfile.mkdtemp(prefix="raykube-dockerd-"))
        self.endpoint = f"unix://{self.folder}/docker.sock"
        command = [
            *(DOCKERD, "--host", self.endpoint, "--data-root", f"{self.folder}/root"),
            *("--exec-root", f"{self.folder}/exec", "--pidfile", f"{self.folder}/pid"),
            *("--iptables=false", "--ip6tables=false", "--bridge=none", "--userland-proxy=false"),
            f"--add-runtime={gvisor.HANDLER}={gvisor.install(self.folder)}",
        ]
        with open(self.folder / "log", "ab") as log:
            self._process = subprocess.Popen(
                command, stdout=log, stderr=log, start_new_session=True
            )
        limit = Limit()
        while self._docker("version").returncode != 0:
            assert self._process.poll() is None, (self.folder / "log").read_text()[-4000:]
            time.sleep(limit.pause_s("dockerd answers", ""))
        sleeping = ["/bin/busybox", "sleep", "2147483647"]
        any_name = ANY.removeprefix("docker.io/library/")
        for archive in (
            image_archives.busybox(self.folder / "busybox.tar", IMAGE, any_name),
            image_archives.busybox(self.folder / "pause.tar", PAUSE, Entrypoint=sleeping, Cmd=[]),
        ):
            loaded = self._docker("load", "-i", str(archive))
            assert loaded.returncode == 0, loaded.stderr
            archive.unlink()

    def _docker(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = ["docker", "--host", self.endpoint, *arguments]
        return subprocess.run(command, capture_output=True, text=True, timeout=seconds(120))

    def running(self) -> set[str]:
        """Return the IDs of running containers, including sandboxes."""
        return set(self._docker("ps", "-q", "--no-trunc").stdout.split())

    def pid_of(self, container: str) -> int:
        return int(self._docker("inspect", "-f", "{{.State.Pid}}", container).stdout)

    def remove(self, container: str) -> None:
        """Remove a container without its creator's knowledge."""
        self._docker("rm", "-f", container)

    def close(self) -> None:
        if left := self.running():
            self._docker("rm", "-f", *left)
        self._process.send_signal(signal.SIGTERM)
        self._process.wait(seconds())
        for pid in shims(self.folder):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        for point, _ in reversed(list(mounts())):
            if point.startswith(f"{self.folder}/"):
                linux.unmount(point, linux.MNT_DETACH)
        shutil.rmtree(self.folder, ignore_errors=True)
