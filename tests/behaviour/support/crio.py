"""A private CRI-O for tests, with its storage, state and socket in one directory.

CRI-O cannot import archives, so it pulls the images of raykube.test from a local registry.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import image_archives
from containerd import IMAGE, PAUSE, remove_directory
from patience import eventually, seconds
from registries import DockerRegistry, docker_registry

from cluster.engine.images import packing
from cluster.engine.images.store import ImageStore
from cluster.engine.system.host import architecture
from cluster.kubelet.runtimes.cri.client import CriClient
from cluster.kubelet.runtimes.cri.images import CriImages

_CONFIG = """
[crio]
root = "{directory}/root"
runroot = "{directory}/run"
storage_driver = "overlay"
log_dir = "{directory}/logs"
version_file = "{directory}/version"
clean_shutdown_file = "{directory}/clean"
[crio.api]
listen = "{directory}/crio.sock"
[crio.runtime]
cgroup_manager = "cgroupfs"
default_runtime = "runc"
disable_hostport_mapping = true
irqbalance_config_restore_file = "disable"
hooks_dir = []
cdi_spec_dirs = ["{directory}/cdi"]
container_exits_dir = "{directory}/exits"
container_attach_socket_dir = "{directory}/a"
namespaces_dir = "{directory}/namespaces"
[crio.runtime.runtimes.runc]
runtime_root = "{directory}/runc"
monitor_cgroup = "pod"
[crio.image]
pause_image = "{pause}"
pause_command = ""
signature_policy = "{directory}/policy.json"
signature_policy_dir = "{directory}/policies"
namespaced_auth_dir = "{directory}/auth"
[crio.network]
network_dir = "{directory}/cni"
plugin_dirs = ["{directory}/cni"]
[crio.nri]
enable_nri = false
"""
_REGISTRIES = """
[[registry]]
prefix = "raykube.test"
location = "{address}"
insecure = true
[[registry]]
location = "127.0.0.1"
insecure = true
"""


class Crio:
    def __init__(self, directory: Path, registry: DockerRegistry) -> None:
        self._directory, self.registry = directory, registry
        self.endpoint = f"unix://{directory}/crio.sock"

    async def load(self, name: str, archive: Path) -> None:
        store = ImageStore(tempfile.mkdtemp(dir=self._directory))
        packing.load(store, str(archive), architecture())
        self.registry.push(Path(store.folder), *name.partition("/")[2].split(":"))
        client = CriClient(self.endpoint)
        try:
            await CriImages(client).pull(name, None)
        finally:
            await client.close()

    def _runc(self, *arguments: str) -> str:
        command = ["runc", "--root", str(self._directory / "runc"), *arguments]
        return subprocess.run(command, capture_output=True, text=True, timeout=seconds()).stdout

    def running(self) -> set[str]:
        """Return the IDs of running containers. CRI-O's sandboxes usually have no process."""
        containers = json.loads(self._runc("list", "--format=json") or "null") or ()
        return {each["id"] for each in containers if each["status"] == "running"}

    def pid_of(self, container_id: str) -> int:
        return int(json.loads(self._runc("state", container_id))["pid"])

    def remove_containers(self) -> None:
        for container_id in self._runc("list", "--quiet").split():
            self._runc("delete", "--force", container_id)


def _default_cgroups() -> set[Path]:
    """Return the cgroups in which CRI-O puts sandboxes that have no cgroup parent."""
    root = Path("/sys/fs/cgroup")
    return {*root.glob("crio/**/"), *root.glob("*/crio/**/")}


@contextlib.contextmanager
def _restored_host() -> Iterator[None]:
    """Remove what CRI-O creates at paths that it has no setting for, unless it existed before."""
    cache = Path("/var/lib/containers/cache")
    missing = {path for path in (cache, cache.parent) if not path.exists()}
    cgroups = _default_cgroups()
    try:
        yield
    finally:
        if cache in missing:
            shutil.rmtree(cache, ignore_errors=True)
        for path in sorted(missing | (_default_cgroups() - cgroups), reverse=True):
            with contextlib.suppress(OSError):  # It is gone, or another CRI-O uses it.
                path.rmdir()


@contextlib.contextmanager
def started() -> Iterator[Crio]:
    with _restored_host(), contextlib.ExitStack() as stack:
        directory = Path(tempfile.mkdtemp(prefix="crio-"))
        stack.callback(remove_directory, directory)
        registry = stack.enter_context(docker_registry(directory / "registry"))
        files = {
            "crio.conf": _CONFIG.format(directory=directory, pause=PAUSE),
            "registries.conf": _REGISTRIES.format(address=registry.address),
            "policy.json": '{"default": [{"type": "insecureAcceptAnything"}]}',
        }
        for name, text in files.items():
            (directory / name).write_text(text)
        command = [
            "crio",
            "--config=crio.conf",
            "--config-dir=",
            f"--registries-conf={directory}/registries.conf",
        ]
        with open(directory / "log", "wb") as log:
            process = stack.enter_context(
                subprocess.Popen(command, cwd=directory, stdout=log, stderr=log)
            )
        stack.callback(process.kill)
        crio = Crio(directory, registry)
        stack.callback(crio.remove_containers)
        eventually(lambda: (directory / "crio.sock").exists() or process.poll() is not None)
        assert process.poll() is None, (directory / "log").read_text()[-4000:]
        pause = {"Entrypoint": ["/bin/busybox", "sleep", "2147483647"], "Cmd": []}
        for name, config in ((IMAGE, {}), (PAUSE, pause)):
            archive = image_archives.busybox(directory / "image.tar", name, **config)
            asyncio.run(crio.load(name, archive))
        yield crio
