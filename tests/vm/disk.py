"""A guest's disks: Debian with raykube's dependencies, which is cached, and the checkout."""

from __future__ import annotations

import hashlib
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import Any

from actors import user_directories
from actors.files import locked
from cluster.lifecycle.clients import sources
from cluster.machinery.release import GO_ARCHITECTURES

PROJECT = Path(__file__).parents[2]
CHECKOUT = "/srv/raykube"
"""The path of the checkout in a guest."""
_PACKAGES = """
    ?essential mawk passwd netbase ca-certificates openssh-server
    systemd-sysv dbus dbus-user-session libpam-systemd udev kmod apparmor
    procps iproute2 e2fsprogs curl uidmap python3 libstdc++6 busybox-static
    containerd runc docker.io containernetworking-plugins docker-registry
    nfs-kernel-server nftables iptables slirp4netns haproxy proot
"""
_SELINUX_PACKAGES = ("selinux-policy-default", "policycoreutils")
_TEST_TOOLS = ("pytest", "pytest-timeout", "pytest-xdist", "hypothesis")
_COMPILER = "python3.11"
"""The host's Python that compiles bytecode for a guest, which ignores that of other versions."""
_BUILD = Path(__file__).with_name("build.sh")
_SETTINGS = PROJECT / "pyproject.toml"
_LOCK = PROJECT / "requirements-dev.lock"


def debian(architecture: str) -> Path:
    """Return the directory with `disk`, `kernel` and `initrd`, and build it if needed."""
    recipe = b"".join(path.read_bytes() for path in (Path(__file__), _BUILD, _LOCK))
    recipe += repr([_project()[key] for key in ("dependencies", "scripts")]).encode()
    cache = user_directories.cache() / f"guests-{architecture}"
    cache.mkdir(parents=True, exist_ok=True)
    directory = cache / hashlib.sha256(recipe).hexdigest()[:12]
    with locked(cache):
        if not directory.exists():
            print(f"Building {directory}, which takes some minutes", flush=True)
            for outdated in cache.iterdir():
                shutil.rmtree(outdated)
            _install_environment(architecture, cache / "new/environment")
            if architecture == os.uname().machine:
                _install_node(cache / "new/nodejs")
            _install_debian(architecture, cache / "new")
            (cache / "new").rename(directory)
    return directory


def _project() -> dict[str, Any]:
    return tomllib.loads(_SETTINGS.read_text())["project"]


def _install_environment(architecture: str, directory: Path) -> None:
    """Write a virtual environment for the guest's Python, in which the checkout is installed."""
    project = _project()
    packages = directory / "lib/python3.11/site-packages"
    platform = ("--python-version=3.11", f"--python-platform={architecture}-manylinux_2_36")
    options = (*platform, f"--target={packages}", f"--constraint={_LOCK}", "--link-mode=copy")
    _run(
        sys.executable,
        "-m",
        "uv",
        "pip",
        "install",
        *options,
        *project["dependencies"],
        *_TEST_TOOLS,
    )
    (packages / "raykube.pth").write_text(CHECKOUT)
    (directory / "pyvenv.cfg").write_text("home = /usr/bin\n")
    (directory / "bin").mkdir()
    (directory / "bin/python").symlink_to("/usr/bin/python3")
    commands = project["scripts"] | {"ray": "ray.scripts.scripts:main", "pytest": "pytest:main"}
    for name, entry_point in commands.items():
        module, function = entry_point.split(":")
        script = f"from {module} import {function}\nraise SystemExit({function}())\n"
        (directory / "bin" / name).write_text(f"#!/opt/raykube/bin/python\n{script}")
        (directory / "bin" / name).chmod(0o755)


def _install_node(directory: Path) -> None:
    """Unpack conda-forge's Node.js. Debian's has libuv 1.44, which cannot read cgroup v2."""
    with tempfile.TemporaryDirectory(dir=directory.parent) as downloads:
        sources.install_conda_package("nodejs=26", directory, Path(downloads))


def _install_debian(architecture: str, output: Path) -> None:
    name = GO_ARCHITECTURES[architecture]  # Debian uses the same names.
    build = shlex.join(["env", f"HOST_PYTHON={_COMPILER}", "bash", str(_BUILD)])
    packages = [*_PACKAGES.split(), f"linux-image-{name}"]
    if architecture == os.uname().machine:  # The guest's own programs compile the policy.
        packages += _SELINUX_PACKAGES
    _run(
        "mmdebstrap",
        "--variant=extract",
        "--format=null",
        f"--architectures={name}",
        *(f"--include={package}" for package in packages),
        f'--extract-hook={build} "$1" {shlex.quote(str(output))}',
        "bookworm",
    )


def write_checkout(disk: Path, extras: Path) -> None:
    """Write a disk with the checkout and its bytecode, and with `extras` as `.guest`."""
    listing = _run("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    tops = {
        path.partition("/")[0] for path in listing.split("\0") if os.path.lexists(PROJECT / path)
    }
    _run(_COMPILER, "-m", "compileall", "-q", "actors", "cluster", "raftstore", "raykube")
    with tempfile.TemporaryDirectory(dir=disk.parent) as copy:
        _run("cp", "-a", "--", *filter(None, tops), *PROJECT.glob("*.egg-info"), copy)
        _run("chmod", "-R", "a+rX", copy)
        shutil.copytree(extras, f"{copy}/.guest")
        _run("mkfs.ext4", "-q", "-d", copy, disk, "2G")


def _run(*command: str | Path) -> str:
    result = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True)
    if result.returncode:
        raise OSError(f"{command[0]} failed:\n{(result.stdout + result.stderr)[-4000:]}")
    return result.stdout
