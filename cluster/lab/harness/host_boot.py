"""The first process of an emulated host or switch, which sets the system up for its profile.

The process runs in new PID, mount, UTS and network namespaces, so the real host is not changed.
"""

from __future__ import annotations

import json
import os
import stat
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from cluster.engine.system import linux
from cluster.lab.harness.host_profiles import (
    EXTERNAL,
    EXTERNAL_NAMES,
    GATEWAY,
    PROFILES,
    PROXY_NAME,
    PROXY_PORT,
    USER,
    USER_ID,
    Profile,
)

READY = b"ready\n"
TEMPORARY = ("tmp", "var/tmp")
RAYLET_PORTS = (8076, 8077)
"""The ports of a raylet behind a firewall. By default, Ray chooses random ports."""
_OPEN_PORTS = {
    "tcp": (6379, *RAYLET_PORTS, "10002:19999",
            6443, 2379, 2380, 23379, 21250, "21257:21259", 4443, "4800:4809", 20250),
    "udp": (4789, 21250),
}  # fmt: skip
"""Ray's ports, and the ports that docs/guides/ray-cluster.md lists."""
_CGROUPS = "/sys/fs/cgroup"
_STUB_RESOLVER = "127.0.0.53"
_IDLE = "echo ready; exec >/dev/null 2>&1; while :; do sleep 3600; done"
"""The shell also reaps orphans."""


@dataclass(frozen=True)
class Boot:
    profile: str
    hostname: str
    address: str
    disk: str
    """The path at which every host mounts its own disk."""
    disk_source: str
    system: str
    """The directory with the host's own `etc` and `TEMPORARY` directories."""
    home: str
    visible: list[str]
    """The paths of the real host that stay readable, even below /tmp or /root."""


def main(boot: Boot) -> None:
    if os.getpid() != 1:
        sys.exit("this program only starts emulated hosts: use `raykube hosts create`")
    profile = PROFILES[boot.profile]
    os.umask(0o022)
    linux.mount("", "/", flags=linux.MS_REC | linux.MS_PRIVATE)
    linux.mount(boot.disk_source, boot.disk, flags=linux.MS_BIND)
    linux.mount("shm", "/dev/shm", "tmpfs", options="size=1g")
    _mount_sysfs(with_cgroups=not profile.is_root)
    if profile.has_own_system:
        _mount_system(boot)
        _write_names(boot)
        if boot.address == GATEWAY:
            _start_switch(profile)
        else:
            _configure_host(boot, profile)
    os.execvp("sh", ["sh", "-c", _IDLE, "-", boot.disk])


def _mount_sysfs(*, with_cgroups: bool) -> None:
    """Show this host's links in /sys. The cgroups are the real host's, so they are read-only."""
    cgroups = linux.clone_mount(_CGROUPS) if with_cgroups else None
    linux.unmount("/sys", linux.MNT_DETACH)
    linux.mount("sysfs", "/sys", "sysfs")
    if cgroups is not None:
        linux.restrict(cgroups, linux.ATTR_RDONLY)
        linux.attach_mount(cgroups, os.open(_CGROUPS, os.O_PATH))


def _mount_system(boot: Boot) -> None:
    """Replace /etc, /tmp, /run and the home directories, except for the visible paths."""
    visible = sorted({Path(each) for each in boot.visible if os.path.exists(each)})
    emptied = {Path("/run"), Path("/home"), *filter(None, map(_private_parent, visible))}
    trees = {
        Path("/", name): linux.clone_mount(f"{boot.system}/{name}") for name in ("etc", *TEMPORARY)
    }
    replaced = emptied | set(trees)
    trees |= {
        path: linux.clone_mount(str(path))
        for path in visible
        if replaced.intersection(path.parents)
    }
    for directory in emptied:
        if directory.is_dir() and replaced.isdisjoint(directory.parents):
            linux.mount("tmpfs", str(directory), "tmpfs", options="mode=755")
    for path, tree in trees.items():
        if not path.exists():
            path.parent.mkdir(parents=True, exist_ok=True)
            (path.mkdir if stat.S_ISDIR(os.fstat(tree).st_mode) else path.touch)()
        linux.attach_mount(tree, os.open(path, os.O_PATH))


def _private_parent(path: Path) -> Path | None:
    """Return the topmost parent directory that other users cannot enter."""
    return next((each for each in path.parents[::-1] if not each.stat().st_mode & 0o001), None)


def _write(path: str, *lines: str) -> None:
    """Replace a file. A symbolic link is not followed, because it may lead to the real host."""
    file = Path(path)
    file.parent.mkdir(parents=True, exist_ok=True)
    file.unlink(missing_ok=True)
    file.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")


def _write_names(boot: Boot) -> None:
    linux.set_hostname(boot.hostname)
    _write("/etc/hostname", boot.hostname)
    _write("/etc/hosts", "127.0.0.1 localhost", "::1 localhost", f"{boot.address} {boot.hostname}")
    _write("/etc/resolv.conf", f"nameserver {GATEWAY}")
    _write("/etc/nsswitch.conf", "passwd: files", "group: files", "hosts: files dns")


def _configure_host(boot: Boot, profile: Profile) -> None:
    _add_account("/etc/passwd", f"{USER}:x:{USER_ID}:{USER_ID}::{boot.home}:/bin/sh")
    _add_account("/etc/group", f"{USER}:x:{USER_ID}:")
    for path in ("/etc/subuid", "/etc/subgid"):
        _write(path, *([f"{USER}:100000:65536"] if profile.has_subordinate_ids else []))
    if os.path.isdir("/dev/net"):
        linux.mount("tmpfs", "/dev/net", "tmpfs", options="mode=755")
        if not profile.is_container:
            os.mknod("/dev/net/tun", stat.S_IFCHR, os.makedev(10, 200))
            os.chmod("/dev/net/tun", 0o666)
            if os.path.exists("/dev/fuse"):  # As with udev's rules, every user can open it.
                os.mknod("/dev/net/fuse", stat.S_IFCHR, os.makedev(10, 229))
                os.chmod("/dev/net/fuse", 0o666)
                linux.mount("/dev/net/fuse", "/dev/fuse", flags=linux.MS_BIND)
    if profile.is_container:
        for path in ("/etc/hosts", "/etc/resolv.conf", "/etc/hostname"):
            linux.mount(path, path, flags=linux.MS_BIND)
    if profile.is_laptop:
        linux.mount("/usr/src", "/usr/src", flags=linux.MS_BIND | linux.MS_REC)
        _start_stub_resolver()
    if profile.has_firewall:
        _set_firewall(
            ":INPUT DROP [0:0]",
            ":FORWARD DROP [0:0]",
            "-A INPUT -i lo -j ACCEPT",
            "-A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT",
            *(f"-A INPUT -i eth0 -p {protocol} --dport {port} -j ACCEPT"
              for protocol, ports in _OPEN_PORTS.items() for port in ports),
        )  # fmt: skip


def _add_account(path: str, entry: str) -> None:
    """Add a user or group, in place of any entries with the same name or ID."""
    rows = [line.split(":") for line in Path(path).read_text(encoding="utf-8").splitlines()]
    others = [":".join(row) for row in rows if row[0] != USER and row[2:3] != [str(USER_ID)]]
    _write(path, *others, entry)


def _start_stub_resolver() -> None:
    stub = "/run/systemd/resolve/stub-resolv.conf"
    _write(stub, f"nameserver {_STUB_RESOLVER}", "options edns0 trust-ad", "search .")
    _write("/run/systemd/resolve/resolv.conf", f"nameserver {GATEWAY}", "search .")
    os.unlink("/etc/resolv.conf")
    os.symlink(f"..{stub}", "/etc/resolv.conf")
    _start_name_server(_STUB_RESOLVER, f"--server={GATEWAY}")


def _start_switch(profile: Profile) -> None:
    records = dict.fromkeys(EXTERNAL_NAMES, EXTERNAL) | {PROXY_NAME: GATEWAY}
    options = [f"--host-record={name},{address}" for name, address in records.items()]
    _start_name_server(GATEWAY, "--local=/#/", *options)
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1", encoding="utf-8")  # for "no route" errors
    if profile.is_laptop:
        _set_firewall(f"-A INPUT ! -i lo -d {EXTERNAL} -p tcp -j REJECT --reject-with tcp-reset")
        _write("/run/proxy.conf", f"Listen {GATEWAY}", f"Port {PROXY_PORT}", "Timeout 600")
        _run("tinyproxy", "-c", "/run/proxy.conf")


def _start_name_server(address: str, *options: str) -> None:
    alone = ("--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--pid-file")
    _run("dnsmasq", *alone, "--bind-interfaces", f"--listen-address={address}", *options)


def _set_firewall(*rules: str) -> None:
    _run("iptables-restore", stdin="\n".join(["*filter", *rules, "COMMIT", ""]))


def _run(*command: str, stdin: str = "") -> None:
    subprocess.run(command, input=stdin.encode(), stdout=sys.stderr, check=True)


if __name__ == "__main__":
    main(Boot(**json.loads(sys.argv[1])))
