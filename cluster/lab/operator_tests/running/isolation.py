"""Namespaces for one run: no network but loopback, and the files and names that a pod would see.

They keep runs from disturbing each other and outside systems. They are no security boundary.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

from cluster.engine.system import linux
from cluster.rootless.init import set_up_loopback

HOSTNAME = "operator-under-test"
API_NAMES = (
    "kubernetes", "kubernetes.default", "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
)  # fmt: skip
ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
_KINDS = linux.CLONE_NEWNET | linux.CLONE_NEWNS | linux.CLONE_NEWUTS | linux.CLONE_NEWPID
_PROXIES = ("http_proxy", "https_proxy", "all_proxy")


def unshare() -> None:
    """Create the namespaces. The next child is their init process, and must call `set_up`."""
    try:
        linux.unshare(_KINDS)
    except PermissionError:
        linux.new_user_namespace(os.geteuid(), os.getegid(), _KINDS)


def set_up() -> None:
    """Prepare the new namespaces. Raises OSError."""
    linux.mount("", "/", flags=linux.MS_REC | linux.MS_SLAVE)
    linux.mount("proc", "/proc", "proc", linux.MS_NOSUID | linux.MS_NODEV | linux.MS_NOEXEC)
    linux.set_hostname(HOSTNAME)
    set_up_loopback()
    _replace_secrets(Path("/var/run").resolve())
    ACCOUNT.mkdir(parents=True)
    hosts = ACCOUNT.parents[1] / "hosts"
    hosts.write_text(f"127.0.0.1 localhost {HOSTNAME} {' '.join(API_NAMES)}\n", encoding="utf-8")
    linux.mount(str(hosts), "/etc/hosts", flags=linux.MS_BIND)
    for name in [name for name in os.environ if name.lower() in _PROXIES]:
        del os.environ[name]


def unroutable_packets() -> int:
    """Count the attempts to reach a pod, a name server or any other host from this network."""
    lines = Path("/proc/net/snmp").read_text(encoding="ascii").splitlines()
    total = 0
    for names, values in zip(lines[::2], lines[1::2], strict=True):
        counters = dict(zip(names.split(), values.split(), strict=True))
        total += int(counters.get("OutNoRoutes", 0)) + int(counters.get("NoPorts", 0))
    return total


def _replace_secrets(run: Path) -> None:
    """Cover /run with a writable copy of its links and directories, except for `secrets`."""
    original = Path(linux.path_of(os.open(run, os.O_RDONLY | os.O_CLOEXEC)))
    linux.mount("tmpfs", str(run), "tmpfs", options="mode=755")
    for name in set(os.listdir(original)) - {"secrets"}:
        with contextlib.suppress(OSError):  # The user cannot access the original either.
            if (original / name).is_symlink():
                (run / name).symlink_to((original / name).readlink())
            elif (original / name).is_dir():
                (run / name).mkdir()
                linux.mount(
                    str(original / name), str(run / name), flags=linux.MS_BIND | linux.MS_REC
                )
