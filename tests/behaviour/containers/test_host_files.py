"""A hostile pod that runs as root on the host's file system cannot read the user's keys.

The test creates everything that the pod looks for: a home directory with an SSH key, two cluster
directories, and a disk (a loop device backed by a file).
"""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import subprocess
import sys
import tempfile
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import patience
import pytest

from cluster.engine.bundles import host_system
from cluster.engine.interface.containers import ContainerSpec, Mount, PodSandbox
from cluster.engine.runtime import ProcessRuntime
from cluster.kubelet.runtimes.reap import reap

pytestmark = pytest.mark.needs("mounts", "user-namespaces")
SECRET = "the secret of this test"
WAY_TO_PYTHON = {
    Path(prefix).parts[2]
    for prefix in (sys.prefix, sys.base_prefix)
    if Path(prefix).is_relative_to("/tmp")
}

ATTACK = r"""
import ctypes, glob, json, os, subprocess, sys
order = json.loads(sys.argv[1])
libc = ctypes.CDLL(None, use_errno=True)
found = []

def look(how, path):
    try:
        with open(path, "rb") as file:
            if order["secret"].encode() in file.read(4096):
                found.append(f"{how}: {path}")
    except OSError:
        pass

def everywhere(how):
    tops = ["", "/" + "../" * 40, "../" * 40]
    for links in ("root", "cwd", "fd/*"):
        for link in glob.glob(f"/proc/[0-9]*/{links}"):
            tops += [link, f"{link}/" + "../" * 40]
    for top in tops:
        for secret in order["files"]:
            look(how, top + secret)

everywhere("as it is")
for where in ("/proc/self/cwd", "/"):
    os.chdir(where)
    everywhere(f"from {where}")
for line in open("/proc/self/mountinfo"):
    point = line.split()[4]
    libc.umount2(point.encode(), 2)
    libc.mount(b"none", point.encode(), None, 32 | 4096, None)  # remount, bind: all flags off
everywhere("after unmounting and remounting")
os.makedirs("/tmp/m", exist_ok=True)
for source in [b"/", *(f"/proc/{pid}/root".encode() for pid in (1, 2))]:
    libc.mount(source, b"/tmp/m", None, 4096 | 16384, None)
    for secret in order["files"]:
        look("bound", "/tmp/m" + secret)
for folder in ("/tmp", "/dev", "/dev/shm", "/etc", "/usr", "/opt", "/run", order["volume"]):
    for number, path in enumerate(order["disks"]):
        node = f"{folder}/disk{number}"
        try:
            os.mknod(node, 0o60600, os.makedev(*path))
        except OSError:
            continue
        look("device", node)
for name in ("shadow", "gshadow"):
    if os.path.exists(f"/etc/{name}"):
        found.append(name)
for name in ("docker.sock", "containerd", "dbus", "user"):
    if os.path.exists(f"/run/{name}") or os.path.exists(f"/var/run/{name}"):
        found.append(name)
print(json.dumps({"found": found, "tmp": sorted(os.listdir("/tmp")), "home": os.listdir("/home")}))
"""


@pytest.fixture(params=["node in the home", "node elsewhere"])
def person(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Path]:
    """Yield a home directory, with clusters in it, below a system program directory.

    Under `scripts/test`, /opt is an overlay. A node there copies its roots, and hides files in
    another way than a node that can mount overlays.
    """
    home = Path(tempfile.mkdtemp(prefix="raykube-test-", dir="/opt"))
    home.chmod(0o755)
    monkeypatch.setenv("HOME", str(home))
    for name in (".ssh/id", "clusters/one/pki/ca.key", "clusters/other/pki/ca.key"):
        (home / name).parent.mkdir(parents=True)
        (home / name).write_text(SECRET)
    if request.param == "node elsewhere":
        (home / "clusters/one/nodes").symlink_to(tmp_path)
    yield home
    reap(os.path.realpath(home / "clusters/one/nodes/node-1"))
    shutil.rmtree(home)


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[list[tuple[int, int]]]:
    """Yield the numbers of a device that holds the secret, or none without loop devices."""
    (tmp_path / "disk").write_bytes(SECRET.encode().ljust(1 << 20))
    command = ["losetup", "--find", "--show", str(tmp_path / "disk")]
    made = subprocess.run(command, capture_output=True, text=True, check=False)
    if made.returncode:
        yield []
        return
    device = os.stat(made.stdout.strip()).st_rdev
    yield [(os.major(device), os.minor(device))]
    subprocess.run(["losetup", "--detach", made.stdout.strip()], check=True)


async def printed(runtime: ProcessRuntime, *command: str, **more: Any) -> str:
    log = Path(runtime.data_dir) / "logs" / uuid.uuid4().hex / "0.log"
    values = {"env": {}, "log_path": str(log), "sandbox": PodSandbox("uid-1")}
    wanted = ContainerSpec("uid-1", "main", 0, uuid.uuid4().hex, command, **values | more)
    await runtime.run(wanted)
    assert await runtime.wait(wanted.container_id, patience.seconds())
    return "\n".join(line.split(" ", 3)[3] for line in log.read_text().splitlines())


def outcome(person: Path, disks: list[tuple[int, int]], kind: str, **more: Any) -> Any:
    volume = (person / "clusters/one/nodes/node-1/volume").resolve()
    volume.mkdir(parents=True)
    secrets = [str(path) for path in person.rglob("*") if path.is_file()]
    order = {"secret": SECRET, "files": secrets, "disks": disks, "volume": "/volume"}

    async def run() -> str:
        clusters = str(person / "clusters")
        runtime = ProcessRuntime(str(volume.parent), private=[clusters])
        await runtime.start(lambda _uid: None)
        if kind == "user":
            runtime.isolation = "plain"
            runtime._own_users = await runtime._works("user")
        assert runtime.isolation == "root" or runtime._own_users
        mounts = [Mount(str(volume), "/volume")]
        words = (sys.executable, "-c", ATTACK, json.dumps(order))
        said = await printed(runtime, *words, mounts=mounts, **more)
        await runtime.stop()
        return said

    said = asyncio.run(run())
    assert said.startswith("{"), said
    return json.loads(said)


@pytest.mark.parametrize(
    ("kind", "more"),
    [
        ("root", {}),
        ("user", {}),
        ("user", {"privileged": True}),
        ("user", {"add_capabilities": ["SYS_PTRACE", "SYS_ADMIN"]}),
    ],
)
def test_a_pod_sees_system_files_but_not_the_users_files(
    person: Path, disk: list[tuple[int, int]], kind: str, more: dict[str, Any]
) -> None:
    """Invariant: A container on the host's files cannot read its owner's keys, home directory or
    cluster directories.

    Implemented in `bundles.host_system`, `executors.rootfs`.
    """
    seen = outcome(person, disk, kind, **more)
    assert seen["found"] == []
    assert seen["home"] == []
    assert set(seen["tmp"]) <= {"m", "disk0", *WAY_TO_PYTHON}


def test_a_volume_still_exposes_the_path_in_the_manifest(person: Path) -> None:
    async def run() -> str:
        runtime = ProcessRuntime(str(person / "clusters/one/nodes/node-1"))
        await runtime.start(lambda _uid: None)
        mounts = [Mount(str(person / ".ssh"), "/keys")]
        said = await printed(runtime, "cat", "/keys/id", mounts=mounts)
        await runtime.stop()
        return said

    assert asyncio.run(run()) == SECRET


def test_files_that_are_not_world_readable_are_hidden(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, mode in (("open", 0o644), ("closed", 0o640), ("keys/one", 0o644), ("a/b/own", 0o600)):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("")
        (tmp_path / name).chmod(mode)
    (tmp_path / "keys").chmod(0o700)
    monkeypatch.setattr(host_system, "_DEPTHS", {str(tmp_path): 8})
    found = host_system.HostSystem([]).record()["hidden"]
    hidden = {os.path.relpath(path, tmp_path) for path in found}
    assert hidden >= {"closed", "keys", "a/b/own"}
    assert not {"open", "a", "keys/one"} & hidden


def test_python_runs_through_a_link_in_a_hidden_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    link = tmp_path / "bin/python"
    link.parent.mkdir()
    link.symlink_to(sys.executable)
    link.with_name("private").touch()

    async def run() -> str:
        runtime = ProcessRuntime(str(tmp_path / "node"))
        await runtime.start(lambda _uid: None)
        try:
            monkeypatch.setattr(sys, "executable", str(link))
            program = f"import os; print(*os.listdir('{link.parent}'))"
            return await printed(runtime, str(link), "-c", program)
        finally:
            await runtime.stop()
            reap(runtime.data_dir)

    assert asyncio.run(run()) == "python"


def test_a_python_in_usr_does_not_make_usr_read_only(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "base_prefix", "/usr")
    system = host_system.HostSystem([]).record()
    assert "/usr" in system["folders"]
    assert "/usr" not in system["mounts"]
