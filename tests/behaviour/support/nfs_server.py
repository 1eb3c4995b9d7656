"""A real NFS server (the kernel's nfsd) in a network namespace of its own, which can be cut off."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from patience import seconds

ADDRESS, _CLIENT = "10.199.77.2", "10.199.77.1"
_NAMESPACE, _LINK = "raykube-nfs", "raykube-nfs"

# Uses a private /var/lib/nfs and nfsd, and only NFSv4, which needs no other service.
_SCRIPT = """
set -e
mount -t tmpfs tmpfs /var/lib/nfs
mkdir -p /var/lib/nfs/v4recovery /var/lib/nfs/nfsdcld /var/lib/nfs/rpc_pipefs
touch /var/lib/nfs/etab /var/lib/nfs/rmtab
mount -t nfsd nfsd /proc/fs/nfsd
mount -t rpc_pipefs rpc_pipefs /var/lib/nfs/rpc_pipefs
nfsdcld -F &
exportfs -o rw,no_root_squash,insecure,no_subtree_check,fsid=77 "*:$1"
rpc.nfsd -N 3 -G 10 -L 10 2
echo serves
exec rpc.mountd -F -N 3
"""


class NfsServer:
    """Exports `folder` to all clients at ADDRESS, from construction until `close`."""

    def __init__(self) -> None:
        self.folder = Path(tempfile.mkdtemp(prefix="raykube-nfs-share-"))
        self.folder.chmod(0o777)
        _run("ip", "netns", "add", _NAMESPACE)
        _run(*f"ip link add {_LINK} type veth peer name eth0 netns {_NAMESPACE}".split())
        _run(*f"ip addr add {_CLIENT}/30 dev {_LINK}".split())
        _run(*f"ip link set {_LINK} up".split())
        _run(*f"ip -n {_NAMESPACE} addr add {ADDRESS}/30 dev eth0".split())
        self.come_back()
        inside = ["ip", "netns", "exec", _NAMESPACE, "unshare", "--mount"]
        self._process = subprocess.Popen(
            [*inside, "sh", "-c", _SCRIPT, "sh", str(self.folder)],
            stdout=subprocess.PIPE,
            start_new_session=True,
            text=True,
        )
        assert self._process.stdout is not None
        assert "serves" in self._process.stdout.readline()

    def go_away(self) -> None:
        """Drop all traffic silently."""
        _run("ip", "-n", _NAMESPACE, "link", "set", "eth0", "down")

    def come_back(self) -> None:
        _run("ip", "-n", _NAMESPACE, "link", "set", "eth0", "up")

    def close(self) -> None:
        # The server's /proc/fs/nfsd is mounted only in its own mount namespace.
        _run("nsenter", f"--target={self._process.pid}", "--mount", "--net", "rpc.nfsd", "0")
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGTERM)
        self._process.communicate(timeout=seconds())
        _run("ip", "link", "delete", _LINK)
        _run("ip", "netns", "delete", _NAMESPACE)
        shutil.rmtree(self.folder)


def _run(*command: str) -> None:
    subprocess.run(command, check=True, timeout=seconds())
