"""Images on one base share its disk space, which their removal frees."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
from pathlib import Path

import image_archives
import pytest
from unprivileged_runtime import Node, equal, run

from cluster.engine.images import documents
from cluster.engine.images.documents import Descriptor
from cluster.engine.images.store import ImageStore
from cluster.machinery.image_names import parse

pytestmark = pytest.mark.needs("other-user", "busybox")


def add_image(store: ImageStore, name: str, base: Descriptor, text: str) -> None:
    top = image_archives.layer({"etc/text": text.encode(), "etc/.wh.group": b""})
    layers = [base, store.add_stream([top])]
    config = json.dumps({"rootfs": {"diff_ids": [each.digest for each in layers]}}).encode()
    config_blob, *blobs = (
        {"digest": each.digest, "size": each.size_bytes}
        for each in (store.add_stream([config]), *layers)
    )
    manifest = {"schemaVersion": 2, "mediaType": documents.OCI_MANIFEST, "config": config_blob}
    encoded = json.dumps(manifest | {"layers": blobs}).encode()
    store.name(store.add_stream([encoded]), [parse(name)], loaded=True)


async def run_and_remove_images(node: Node) -> None:
    def used_kib() -> int:
        return int(subprocess.check_output(["du", "-sk", store.folder]).split()[0])

    async def check(name: str, text: str) -> None:
        equal(await node.output(name, "cat /etc/text; test ! -e /etc/group"), [text])
        for uid in node.runtime.pod_uids():
            await node.runtime.remove_pod(uid)

    store, (count, base_mib) = node.images.store, json.loads((node.home / "size").read_text())
    content = os.urandom(32 << 10)
    files = {f"usr/{index // 10}/{index}": content for index in range(32 * base_mib)}
    base = store.add_stream(
        [image_archives.layer(image_archives.busybox_files() | files, applets=True)]
    )
    sizes = []
    for index in range(count):
        add_image(store, f"task:{index}", base, str(index))
        await check(f"task:{index}", str(index))
        sizes += [used_kib()] if index in (0, count - 1) else []
    print(f"{node.host}: one image takes {sizes[0]} KiB, and {count} take {sizes[1]} KiB")
    assert sizes[1] <= 1.2 * sizes[0], sizes

    container = await node.start("task:0", "sleep", "1000")
    add_image(store, "task:0", base, "new")
    await node.images.collect()
    equal(await node.exec(container, "cat /etc/text"), (0, "0"))
    await check("task:0", "new")
    await node.images.collect()
    equal(len(os.listdir(f"{store.folder}/layers")), count + 1)
    await asyncio.gather(*(node.images.remove(image.id) for image in await node.images.list()))
    assert used_kib() < 200


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("host", "count", "base_mib"),
    [
        ("subordinate", 3, 1),
        pytest.param("restricted", 3, 1, marks=pytest.mark.needs("containers")),
        *(
            pytest.param(each, 50, 1024, marks=pytest.mark.more)
            for each in ("privileged", "subordinate", "single")
        ),
    ],
)
def test_images_on_one_base_take_little_more_space_than_one(
    tmp_path: Path, host: str, count: int, base_mib: int
) -> None:
    (tmp_path / "size").write_text(json.dumps([count, base_mib]))
    run(host, run_and_remove_images, tmp_path)
