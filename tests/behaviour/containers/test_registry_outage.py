"""The host's files replace an image only until any node of the cluster has reached a registry."""

from __future__ import annotations

import contextlib
import json
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from fuzz.container_images import mock_registry
from fuzz.container_images.registry_cases import RegistryCase
from node_cluster import Cluster, pod
from patience import eventually, output_with
from root_images import from_root

from cluster.engine.images.store import ImageStore
from cluster.engine.system.host import architecture
from cluster.handle.cluster import Cluster as Handle
from cluster.machinery.image_names import parse

pytestmark = pytest.mark.needs("kubectl", "containers")


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path, node={"host_files": "offline"}, shares_images=True)
    yield cluster
    cluster.close()


@pytest.fixture
def image() -> Iterator[str]:
    """Yield the name of an image whose registry refuses connections."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{closed.getsockname()[1]}/python:3"


def task(name: str, image: str, node: str = "node-1") -> dict[str, Any]:
    return pod(name, "true", container={"image": image}, nodeName=node, restartPolicy="Never")


def wait_for_text(cluster: Cluster, subject: str, text: str) -> None:
    eventually(lambda: text in cluster.kubectl("describe", *subject.split()), text)


def kubectl_warns(cluster: Cluster, image: str) -> bool:
    command = cluster.command("create", "--dry-run=server", "--validate=ignore", "-f", "-")
    manifest = json.dumps(task("dry-run", image))
    result = subprocess.run(command, input=manifest, capture_output=True, text=True, check=True)
    return "the host's files replace the image" in result.stderr


def test_callers_are_warned_until_the_image_is_loaded(
    cluster: Cluster, image: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    eventually(lambda: kubectl_warns(cluster, image))
    handle = Handle(Path(cluster.kubeconfig), None)
    options: dict[str, Any] = {"spec": {"nodeName": "node-1"}, "owner": None}
    with contextlib.closing(handle):
        with handle.run("raykube.dev/host-files", ["true"], **options):
            assert "the host's files" not in caplog.text
        with pytest.warns(RuntimeWarning, match=image), handle.run(image, ["true"], **options):
            assert f"the host's files replace the image {image}" in caplog.text

    (tmp_path / "root").mkdir()
    (tmp_path / "root" / "file").touch()
    store = ImageStore(f"{cluster.data_dir}/images")
    from_root(store, str(tmp_path / "root"), architecture(), parse(image), {})
    eventually(lambda: not kubectl_warns(cluster, image))


def test_an_outage_does_not_swap_the_image_even_on_a_new_host(cluster: Cluster, image: str) -> None:
    cluster.apply(task("offline", image))
    cluster.wait("offline", "jsonpath={.status.phase}=Succeeded")
    wait_for_text(cluster, "pod offline", "the container uses the host's file system")

    with mock_registry.running() as registry:
        registry.play(RegistryCase(fault="manifests-404"))
        cluster.apply(task("online", registry.reference))
        wait_for_text(cluster, "configmaps --namespace=kube-system", "registry-reached")
    eventually(lambda: not kubectl_warns(cluster, image))

    cluster.add_node(2)
    cluster.apply(task("outage", image, "node-2"))
    wait_for_text(cluster, "pod outage", "ErrImagePull")
    # The Event can appear before the kubelet has written the status.
    output_with(lambda: str(cluster.get("pod", "outage")["status"]), "connection refused")
