"""Observes what a private containerd does with the mock registry's image. Needs root."""

from __future__ import annotations

import subprocess
import tempfile
from pathlib import Path

from containerd import Containerd
from fuzz.container_images import trees
from fuzz.container_images.comparison import Pulled, Unpacked
from fuzz.container_images.layer_cases import LayerCase
from fuzz.container_images.mock_registry import MockRegistry
from fuzz.container_images.registry_cases import RegistryCase

from cluster.engine.interface.images import PullFailed
from cluster.kubelet.runtimes.cri.client import CriClient
from cluster.kubelet.runtimes.cri.images import CriImages


def unpack(daemon: Containerd, mock: MockRegistry, case: LayerCase) -> Unpacked:
    mock.play(RegistryCase(), case.layers)
    # The overlayfs snapshotter cannot see lower layers while it unpacks, so it rejects a hard link
    # into them, and hides their symbolic links. The native one follows the OCI specification.
    snapshotter = f"--snapshotter={'native' if case.refers_to_lower else 'overlayfs'}"
    root = Path(tempfile.mkdtemp(dir=daemon.folder))

    def images(*arguments: str) -> None:
        command = ["ctr", "-a", str(daemon.folder / "containerd.sock"), "images", *arguments]
        subprocess.run(command, check=True, capture_output=True, timeout=120)

    try:
        images("pull", "--local", snapshotter, "--plain-http", mock.reference)
    except subprocess.CalledProcessError as error:
        return Unpacked(error=error.stderr.decode(errors="replace").splitlines()[-1])
    images("mount", snapshotter, mock.reference, str(root))
    try:
        return Unpacked(trees.describe(root))
    finally:
        images("unmount", snapshotter, "--rm", str(root))
        images("remove", mock.reference)


async def pull(daemon: Containerd, mock: MockRegistry, case: RegistryCase) -> Pulled:
    """Pull through CRI, as a kubelet does."""
    mock.play(case)
    lines = [f'server = "http://{mock.host}"', "[host]"]
    for url in mock.mirror_urls:
        lines += [f'[host."{url}"]', f"override_path = {str(case.mirror == 'project').lower()}"]
    directory = daemon.folder / "registries" / mock.host
    directory.mkdir(exist_ok=True)
    (directory / "hosts.toml").write_text("\n".join(lines))
    client = CriClient(daemon.endpoint)
    try:
        image = await CriImages(client).pull(mock.reference, mock.credentials)
    except PullFailed as error:
        return Pulled(error=str(error))
    finally:
        await client.close()
    return Pulled(mock.image.labels[image.id])
