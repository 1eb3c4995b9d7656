"""Without root, pods get hostPath volumes as if their node had its own file system."""

from __future__ import annotations

import uuid
from pathlib import Path
from typing import Any

import image_archives
import pytest
from unprivileged_runtime import Node, equal, run

from cluster.engine.images import packing
from cluster.engine.images.store import ImageStore
from cluster.engine.system.host import architecture
from cluster.kubelet.containers import log_links
from cluster.kubelet.host.node_paths import NodePaths
from cluster.kubelet.volumes.manager import VolumeManager
from cluster.kubelet.volumes.plugins.host_path import HostPath

pytestmark = pytest.mark.needs("other-user", "busybox", "containers")
IMAGE = "busybox:1"


async def output(node: Node, path: str, script: str, kind: str = "", **options: Any) -> list[str]:
    """Run a script in a pod that mounts a hostPath at /v."""
    volumes = VolumeManager(node.data_dir, {}, [HostPath(NodePaths(node.data_dir))], None)
    container = {"name": "main", "volumeMounts": [{"name": "v", "mountPath": "/v", **options}]}
    volume = {"name": "v", "hostPath": {"path": path, "type": kind}}
    metadata = {"name": "p", "namespace": "ns", "uid": str(uuid.uuid4())}
    pod = {"metadata": metadata, "spec": {"volumes": [volume], "containers": [container]}}
    await volumes.set_up(pod, {})
    if "not-there" in path:
        equal(list(volumes.substitutes(pod, container)), ["v"])
    return await node.output(IMAGE, script, mounts=volumes.mounts(pod, container, {}))


async def use_node_paths(node: Node) -> None:
    await output(node, "/var/lib/not-there/data", "echo kept > /v/file")
    equal(await output(node, "/var/lib/not-there", "cat /v/data/file", "Directory"), ["kept"])
    for kind in ("", "File"):
        await output(node, "/etc/machine-id", "test -f /v", kind)
    Path(NodePaths(node.data_dir).own_logs, "removed").symlink_to(".host/removed")
    await output(node, "/var/log/removed", "test -d /v", "DirectoryOrCreate")

    log = Path(node.data_dir, "logs/pods/ns_web_u/main/0.log")
    log.parent.mkdir(parents=True)
    log.write_text("of a pod\n")
    log_links.add(node.data_dir, {"metadata": {"name": "web"}}, "main", "id", str(log))
    await output(node, "/var/log/not-there", "echo of an app > /v/log")
    collect = "cat /v/containers/web_*.log /v/not-there/log; echo 1 > /v/position"
    equal(await output(node, "/var/log", collect), ["of a pod", "of an app"])
    equal(await output(node, "/var/log", "cat /v/position", readOnly=True), ["1"])
    equal(await output(node, "/var/log", "ls /v", subPath="./pods"), ["ns_web_u"])

    on_host = {each.name for each in Path("/var/log").glob("[!.]*") if not each.is_symlink()}
    reachable = await output(
        node, "/var/log", 'cd /v; for n in *; do [ ! -e "$n" ] || echo $n; done'
    )
    equal(on_host - set(reachable), set())
    for name in on_host - {"pods", "containers"}:
        path = f"/var/log/{name}"
        equal(NodePaths(node.data_dir).of_volume(path, creates=True), (path, False))


@pytest.mark.parametrize("host", ["subordinate", "restricted"])
def test_pods_create_host_paths_and_collect_logs(tmp_path: Path, host: str) -> None:
    archive = image_archives.busybox(tmp_path / "image.tar", IMAGE)
    packing.load(ImageStore(str(tmp_path / "images")), str(archive), architecture())
    run(host, use_node_paths, tmp_path)
