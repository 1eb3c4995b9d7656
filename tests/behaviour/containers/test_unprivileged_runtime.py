"""Images and host files on nodes that do not run as the host's root."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest
from unprivileged_runtime import Node, equal, run

from cluster.kubelet.images import packing
from cluster.kubelet.images.names import parse
from cluster.kubelet.images.store import ImageStore

BUSYBOX = "/bin/busybox"
IMAGE = "busybox:1"
pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root to become another user"),
    pytest.mark.skipif(not os.path.exists(BUSYBOX), reason="busybox-static is not installed"),
]


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> str:
    root = tmp_path_factory.mktemp("root")
    script = f"""
    mkdir bin etc tmp data sealed closed; cp {BUSYBOX} bin; chmod 755 .; chmod 1777 tmp
    for name in $({BUSYBOX} --list); do test -e bin/$name || ln -s busybox bin/$name; done
    printf 'root:x:0:0::/root:/bin/sh\napp:x:999:998::/data:/bin/sh\n' > etc/passwd
    printf 'root:x:0:\napp:x:998:\nextra:x:2000:app\n' > etc/group
    echo secret | tee etc/shadow sealed/file closed/file far; mknod null c 1 3
    chown 0:42 etc/shadow; chown 999:998 data; chown 3000000:3000000 far
    chmod 0 etc/shadow closed; chmod 555 sealed; chmod 4755 far
    """
    subprocess.run(["sh", "-ec", script], cwd=root, check=True, stdout=subprocess.DEVNULL)
    images = ImageStore(str(tmp_path_factory.mktemp("store")))
    packing.from_root(images, str(root), "amd64", parse(IMAGE))
    return images.folder


@pytest.fixture
def home(tmp_path: Path, store: str) -> Path:
    shutil.copytree(store, tmp_path / "images")
    return tmp_path


async def use_image_and_host_files(node: Node) -> None:
    script = (
        "cat /etc/shadow /closed/file; stat -c %u:%g:%a /data /far; rm -r /sealed; mkdir /sealed"
    )
    owner = "999:998" if node.host == "subordinate" else "0:0"
    equal(await node.output(IMAGE, script), ["secret", "secret", f"{owner}:755", "0:0:755"])
    script = "touch /etc/new /usr/bin/new; ls -d /etc/hosts /usr/share/doc; test ! -e /etc/shadow"
    equal(await node.output("", script), ["/etc/hosts", "/usr/share/doc"])


async def remove_image(node: Node) -> None:
    await use_image_and_host_files(node)
    for uid in node.runtime.pod_uids():
        await node.runtime.remove_pod(uid)
    for image in await node.images.list():
        await node.images.remove(image.id)


def test_hosts_with_different_id_mappings_share_an_image_store(home: Path) -> None:
    run("user", use_image_and_host_files, home)
    run("single", use_image_and_host_files, home)
    run("subordinate", remove_image, home)
    assert not list(home.glob("images/roots/[!.]*"))
