"""The virtual machine's Debian disk and kernel, built once for each list of packages."""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

SUITE = "bookworm"
PACKAGES = """
    systemd-sysv dbus dbus-user-session libpam-systemd udev kmod user-mode-linux
    procps iproute2 e2fsprogs curl sudo uidmap python3-venv
    containerd runc docker.io containernetworking-plugins docker-registry busybox-static
    nfs-kernel-server nfs-common nftables proot slirp4netns haproxy
"""
HERE = Path(__file__).parent
KERNEL = "linux.uml"
_DISK_SIZE = "20G"
"""The file is sparse, so only written data takes space."""
_HOOKS = [
    f"copy-in {HERE}/vm-command.service /etc/systemd/system",
    'chroot "$1" systemctl enable vm-command.service',
    # Tests start these themselves.
    'chroot "$1" systemctl disable docker.socket docker containerd docker-registry',
    'chroot "$1" systemctl disable nfs-server nfs-blkmap rpcbind.socket rpcbind haproxy',
    'chroot "$1" useradd --create-home --shell /bin/bash user',
    'ln -s /usr/lib/uml/modules "$1"/lib/modules',
    # The kernel has no nftables NAT.
    'chroot "$1" update-alternatives --set iptables /usr/sbin/iptables-legacy',
    'chroot "$1" update-alternatives --set ip6tables /usr/sbin/ip6tables-legacy',
    f"download /usr/bin/{KERNEL} {KERNEL}",
    'rm -rf "$1"/var/cache/apt/*.bin "$1"/var/cache/apt/archives/*.deb',
    # A second mount of the root alone: /proc and /dev of the installation are not in it.
    'mkdir root && mount --bind "$1" root',
    f"mke2fs -q -t ext4 -L debian -d root disk {_DISK_SIZE}; made=$?; umount root && exit $made",
]


def debian() -> Path:
    """Return the directory that contains `disk` and KERNEL, building it if needed."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "raykube-vm")
    unit = (HERE / "vm-command.service").read_text()
    recipe = repr((SUITE, PACKAGES, _HOOKS, unit))
    made = cache / f"debian-{hashlib.sha256(recipe.encode()).hexdigest()[:12]}"
    if not made.exists():
        print("Making a disk with Debian (the first time takes some minutes)", flush=True)
        for old in cache.glob("debian-*"):
            shutil.rmtree(old)
        _install(made)
    return made


def _install(made: Path) -> None:
    made.parent.mkdir(parents=True, exist_ok=True)
    hooks = [f"--customize-hook={hook}" for hook in _HOOKS]
    command = [
        "mmdebstrap",
        "--variant=apt",
        "--format=null",
        f"--include={','.join(PACKAGES.split())}",
    ]
    with tempfile.TemporaryDirectory(dir=made.parent, prefix="making-") as work:
        log = Path(work, "log")
        with log.open("w") as file:
            ended = subprocess.run([*command, *hooks, SUITE], cwd=work, stdout=file, stderr=file)
        if ended.returncode != 0:
            raise SystemExit(f"mmdebstrap failed:\n{log.read_text()[-4000:]}")
        Path(work, KERNEL).chmod(0o755)
        Path(work).rename(made)
        Path(work).mkdir()
