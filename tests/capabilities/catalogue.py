"""Every capability that a test can declare, with its probe and its remedy.

Probes try the operation instead of checking the user ID, because root in a container lacks most
privileges. They avoid raykube's own checks, where a bug would skip the tests that find it.
"""

from __future__ import annotations

import glob
import importlib.util
import os
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

PROJECT = Path(__file__).parents[2]
_PROBE_TIMEOUT_S = 300
_AS_ROOT = "run the tests as root, on a host or in a privileged container"
_IN_VM = "run the tests with scripts/vm"


@dataclass(frozen=True)
class Feature:
    """A property of the host, or a name for a group of capabilities."""

    remedy: str = ""
    probe: Callable[[], bool] = lambda: True
    needs: tuple[str, ...] = ()


@dataclass(frozen=True)
class Program:
    """A program or library that `scripts/test` unpacks if the host lacks it."""

    file: str
    """A command on PATH, or a pattern for an absolute path."""
    packages: tuple[str, ...] = ()
    """The Debian packages. Without any, the program comes from `scripts/client-path`."""
    is_movable: bool = True
    """Whether the program works outside its usual path, where only root's overlay can put it."""
    needs: tuple[str, ...] = ()

    @property
    def remedy(self) -> str:
        names = " and ".join(self.packages) or self.file
        account = "" if self.is_movable else " as root"
        return f"run scripts/test{account} with access to package repositories, or install {names}"

    def probe(self) -> bool:
        if self.file.startswith("/"):
            return bool(glob.glob(self.file))
        return shutil.which(self.file) is not None


def _succeeds(script: str) -> Callable[[], bool]:
    """Return a probe that runs a shell script in an empty directory."""

    def probe() -> bool:
        with tempfile.TemporaryDirectory(prefix="raykube-probe-") as directory:
            result = subprocess.run(
                ["sh", "-ec", script],
                cwd=directory,
                # Without LIBMOUNT_UTAB, `mount` creates /run/mount.
                env=os.environ | {"PROJECT": str(PROJECT), "LIBMOUNT_UTAB": "utab"},
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=_PROBE_TIMEOUT_S,
            )
        return result.returncode == 0

    return probe


def _can_bind_low_port() -> bool:
    with socket.socket() as server:
        try:
            server.bind(("127.0.0.1", 80))
        except OSError as error:
            return not isinstance(error, PermissionError)
    return True


def _has_ray_disk_storage() -> bool:
    from actors.hosts import ray_version

    return ray_version.has_disk_storage(ray_version.installed())


_CREATE_CGROUP = """
own=$(sed -n 's/^0:://p' /proc/self/cgroup)
for parent in /sys/fs/cgroup/memory "/sys/fs/cgroup$own"; do
  [ -e "$parent/cgroup.procs" ] && mkdir "$parent/${PWD##*/}" && exec rmdir "$parent/${PWD##*/}"
done
exit 1
"""

_COMMANDS = {
    "busybox": "busybox-static",
    "containerd": "containerd",
    "curl": "curl",
    "depmod": "kmod",
    "dnsmasq": "dnsmasq-base",
    "dnsperf": "dnsperf",
    "docker-registry": "docker-registry",
    "dockerd": "docker.io",
    "etcd": "etcd-server",
    "etcdctl": "etcd-client",
    "gosu": "gosu",
    "h2load": "nghttp2-client",
    "haproxy": "haproxy",
    "ip": "iproute2",
    "iptables": "iptables",
    "mkfs.ext4": "e2fsprogs",
    "nft": "nftables",
    "nginx": "nginx",
    "pasta": "passt",
    "prometheus": "prometheus",
    "proot": "proot",
    "ps": "procps",
    "redis-server": "redis-server",
    "restic": "restic",
    "runc": "runc",
    "runsc": "runsc",
    "slirp4netns": "slirp4netns",
    "ssh": "openssh-client",
    "tinyproxy": "tinyproxy-bin",
    "unbound": "unbound",
    "victoria-metrics": "victoria-metrics",
    "wrk": "wrk",
}
CONDA_PACKAGES = {
    "curl": "curl",
    "etcd": "etcd",
    "etcdctl": "etcd",
    "pasta": "passt",
    "prometheus": "prometheus",
    "ps": "procps-ng",
    "redis-server": "redis-server",
    "restic": "restic",
    "runc": "runc",
    "slirp4netns": "slirp4netns",
    "wrk": "wrk",
}
"""The commands that hosts without apt take from conda-forge."""
_AT_USUAL_PATHS = {
    "qemu-x86_64": Program("qemu-system-x86_64", ("qemu-system-x86",), is_movable=False),
    "qemu-aarch64": Program("qemu-system-aarch64", ("qemu-system-arm",), is_movable=False),
    "python3.11": Program("python3.11", ("python3.11",), is_movable=False),
    "cc": Program("cc", ("gcc", "libc6-dev"), is_movable=False),
    "cni-plugins": Program(
        "/usr/lib/cni/bridge", ("containernetworking-plugins",), is_movable=False
    ),
    "libfuse": Program("/usr/lib/*/libfuse3.so.*", ("fuse3",), is_movable=False),
    "libssl-dev": Program("/usr/include/openssl/ssl.h", ("libssl-dev",), is_movable=False),
    "buildah": Program("buildah", ("buildah",), is_movable=False),
    "mmdebstrap": Program("mmdebstrap", ("mmdebstrap",), is_movable=False),
    "newuidmap": Program("newuidmap", ("uidmap",), is_movable=False),
    "patroni": Program("/usr/bin/patroni", ("patroni",), is_movable=False),
    "postgres": Program("/usr/lib/postgresql/*/bin/postgres", ("postgresql",), is_movable=False),
}
_FEATURES = {
    "chown": Feature("run the tests as root", _succeeds("touch file; chown 12321:12321 file")),
    "mounts": Feature(_AS_ROOT, _succeeds("unshare --mount --pid --fork mount -t tmpfs none .")),
    "network-namespaces": Feature(
        _AS_ROOT,
        _succeeds("unshare --net sh -c 'echo 1 > /proc/sys/net/ipv4/ip_forward'"),
        ("mounts",),
    ),
    "user-namespaces": Feature(
        "allow user namespaces, or use a privileged container",
        _succeeds("unshare --map-root-user --mount mount -t tmpfs none ."),
    ),
    "low-ports": Feature("run the tests as root", _can_bind_low_port),
    "cgroups": Feature(_AS_ROOT, _succeeds(_CREATE_CGROUP)),
    "priorities": Feature(_AS_ROOT, _succeeds('[ "$(nice -n -1 nice)" -lt "$(nice)" ]')),
    "negative-oom-scores": Feature(
        "run the tests with CAP_SYS_RESOURCE", _succeeds("echo -997 > /proc/self/oom_score_adj")
    ),
    "autogroups": Feature(
        "use a kernel with CONFIG_SCHED_AUTOGROUP", Path("/proc/self/autogroup").exists
    ),
    "ipv6": Feature(
        "enable IPv6", _succeeds('[ "$(cat /proc/sys/net/ipv6/conf/all/disable_ipv6)" = 0 ]')
    ),
    "loop-devices": Feature(
        "load the kernel module loop", _succeeds("losetup --find"), ("mounts", "mkfs.ext4")
    ),
    "fuse": Feature(
        "load the kernel module fuse", Path("/dev/fuse").is_char_device, ("mounts", "libfuse")
    ),
    "dummy-interfaces": Feature(
        "load the kernel module dummy",
        _succeeds("unshare --net ip link add name probe type dummy"),
        ("network-namespaces",),
    ),
    "nfqueue": Feature(
        "load the kernel module xt_NFQUEUE",
        _succeeds("unshare --net iptables -t mangle -A INPUT -j NFQUEUE"),
        ("pod-networks",),
    ),
    "ipvs-proxy": Feature(
        f"load the kernel module ip_vs, or {_IN_VM}",
        _succeeds("[ -e /proc/net/ip_vs ] || modprobe --dry-run ip_vs"),
        ("pod-networks",),
    ),
    "nftables-proxy": Feature(
        "use a kernel with NAT in nftables",
        _succeeds(
            "unshare --net nft 'add table ip t; add chain ip t c "
            "{ type nat hook output priority 0; }; add rule ip t c dnat to 127.0.0.1'"
        ),
        ("pod-networks",),
    ),
    "nfs-kernel": Feature(
        "load the kernel modules nfs and nfsd, and install mount.nfs",
        _succeeds("grep -w nfs /proc/filesystems; grep -w nfsd /proc/filesystems; type mount.nfs"),
    ),
    "nfs": Feature(
        _IN_VM,
        _succeeds("command -v rpc.nfsd; command -v nfsdcld; modprobe --all nfsd nfs veth"),
        ("pod-networks",),
    ),
    "systemd": Feature(
        _IN_VM,
        _succeeds(
            "[ -e /run/systemd/system ]; [ -e /sys/fs/cgroup/cgroup.procs ]; "
            '[ -w /run/systemd ] || [ -n "$XDG_RUNTIME_DIR" ]'
        ),
    ),
    "gvisor": Feature(
        "use a host on which `runsc do true` works",
        _succeeds('runsc --root "$PWD" --network=none do true'),
        ("mounts", "runsc"),
    ),
    "cri-o": Feature(
        "install CRI-O, which Debian does not package, with crio, pinns and conmon on PATH",
        _succeeds("command -v crio; command -v pinns; command -v conmon"),
        ("mounts", "cgroups", "runc", "busybox", "docker-registry"),
    ),
    "seaweedfs": Feature("put conda-forge's seaweedfs on PATH", _succeeds("command -v weed")),
    "uv": Feature("install uv into .venv", Path(sys.prefix, "bin/uv").exists),
    "x86-64": Feature("use an x86-64 host", lambda: os.uname().machine == "x86_64"),
    "two-cpus": Feature("use a host with two CPUs", lambda: len(os.sched_getaffinity(0)) > 1),
    "apt": Feature("use Debian or Ubuntu", _succeeds("command -v apt-get")),
    "git-history": Feature(
        "clone the repository with its whole history",
        _succeeds('git -C "$PROJECT" cat-file -e 1390259'),
    ),
    "ray-jobs": Feature(
        "run scripts/setup dev,dashboard", lambda: bool(importlib.util.find_spec("aiohttp_cors"))
    ),
    "ray-disk-storage": Feature("use a newer release of Ray", _has_ray_disk_storage),
    "charts": Feature(
        "set RAYKUBE_CHARTS to a directory with the charts of docs/internals/chart-tests.md",
        lambda: bool(os.environ.get("RAYKUBE_CHARTS")),
    ),
    "chart-programs": Feature(
        "put npm and kube-scheduler on PATH",
        _succeeds("command -v npm && command -v kube-scheduler"),
    ),
    "public-dockerfiles": Feature(
        "set RAYKUBE_DOCKERFILES, as test_public_dockerfiles.py describes",
        lambda: bool(os.environ.get("RAYKUBE_DOCKERFILES")),
    ),
    "published-histories": Feature(
        "set RAYKUBE_HISTORIES, as test_published_histories.py describes",
        lambda: bool(os.environ.get("RAYKUBE_HISTORIES")),
    ),
}
_GROUPS = {
    "control-plane": (),  # A cluster without real nodes, or a store of several processes.
    "containers": ("ps",),
    "helpers": ("proot", "slirp4netns", "nft", "iptables", "haproxy"),
    "cluster": ("containers", "kubectl", "slirp4netns", "nft", "ip"),
    "other-user": ("mounts", "chown", "user-namespaces"),
    "pod-networks": ("network-namespaces", "containers", "ip", "nft", "iptables"),
    "userspace-proxy": ("pod-networks",),
    "iptables-proxy": ("pod-networks",),
    "cri": ("mounts", "cgroups", "containerd", "runc", "busybox"),
    "guests": ("mounts", "mmdebstrap", "mkfs.ext4", "depmod", "busybox", "ssh", "uv", "python3.11"),
    "docker": ("cri", "dockerd"),
    "server-images": ("mounts", "postgres", "redis-server", "nginx", "gosu", "busybox"),
    "hosts": ("cluster", "pod-networks"),
    "host-profiles": (
        *("hosts", "other-user", "server-images", "docker-registry"),
        *("dnsmasq", "tinyproxy", "newuidmap", "pasta", "curl"),
    ),
}

PROGRAMS = {
    "kubectl": Program("kubectl"),
    "helm": Program("helm"),
    "docker-compose": Program("docker-compose"),
    "chromium": Program("chromium", ("chromium", "libatomic1")),  # The library is for Playwright.
    **{command: Program(command, (package,)) for command, package in _COMMANDS.items()},
    **_AT_USUAL_PATHS,
}
CAPABILITIES: dict[str, Feature | Program] = {
    **PROGRAMS,
    **_FEATURES,
    **{name: Feature(needs=members) for name, members in _GROUPS.items()},
}
