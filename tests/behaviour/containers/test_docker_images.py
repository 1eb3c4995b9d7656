"""Image garbage collection in a Docker daemon that also holds the user's own images."""

from __future__ import annotations

import asyncio
import subprocess
from pathlib import Path
from typing import Any

import image_archives
import pytest
from containerd import IMAGE, PAUSE
from dockerd import Dockerd
from registries import DockerRegistry, docker_registry

from actors.seams import system_seams
from cluster.engine.images import packing
from cluster.engine.images.store import ImageStore
from cluster.engine.system.host import architecture
from cluster.kubelet.images.collection import Disk, ImageCollector, Thresholds
from cluster.kubelet.runtimes.docker.runtime import DockerRuntime

pytestmark = pytest.mark.needs("docker", "docker-registry")


async def names_after_making_room(dockerd: Dockerd, folder: Path, *pulled: str) -> set[str]:
    """Return the images that remain after a restarted kubelet finds the disk full."""
    folder.mkdir(exist_ok=True)
    runtime = DockerRuntime(dockerd.endpoint, str(folder), system_seams(), sandbox_image=PAUSE)
    for name in pulled:
        await runtime.images.pull(name, None)
    runtime = DockerRuntime(dockerd.endpoint, str(folder), system_seams(), sandbox_image=PAUSE)
    seams, full = system_seams(), Disk(100, 0)
    collector = ImageCollector(
        runtime.images, seams.clock, lambda: full, Thresholds(), lambda *_: None
    )
    await collector.free(1 << 60)
    return {tag for image in await runtime.images.list() for tag in image.tags}


def pushed(registry: DockerRegistry, folder: Path, name: str, **config: Any) -> str:
    archive = image_archives.busybox(folder / f"{name}.tar", f"{name}:1", **config)
    store = ImageStore(str(folder / f"store-{name}"))
    packing.load(store, str(archive), architecture())
    registry.push(Path(store.folder), name, "1")
    return f"{registry.address}/{name}:1"


def test_only_images_that_the_node_pulled_are_removed(dockerd: Dockerd, tmp_path: Path) -> None:
    """Invariant: With Docker, only images that the node pulled are removed.

    Implemented in `docker.images.DockerImages`.
    """

    def docker(*arguments: str) -> None:
        subprocess.run(["docker", "--host", dockerd.endpoint, *arguments], check=True)

    with docker_registry(tmp_path / "registry") as registry:
        owners = pushed(registry, tmp_path, "owners", Env=["OF=owner"])
        nodes = pushed(registry, tmp_path, "nodes", Env=["OF=node"])
        shared = pushed(registry, tmp_path, "shared", Env=["OF=both"])
        docker("pull", "-q", owners)
        node = tmp_path / "node"
        left = asyncio.run(names_after_making_room(dockerd, node, owners, nodes))
        assert {IMAGE, PAUSE, owners} <= left
        assert nodes not in left
        asyncio.run(_pull(dockerd, node, shared))
        docker("tag", shared, "mine:1")
        left = asyncio.run(names_after_making_room(dockerd, node))
        assert {shared, "mine:1"} <= left, "it has a name that its owner gave it"
        docker("rmi", owners, shared, "mine:1")


async def _pull(dockerd: Dockerd, folder: Path, name: str) -> None:
    runtime = DockerRuntime(dockerd.endpoint, str(folder), system_seams(), sandbox_image=PAUSE)
    await runtime.images.pull(name, None)
