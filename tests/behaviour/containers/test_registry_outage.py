"""The host's files replace an image only until any node of the cluster has reached a registry."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from fuzz.container_images import mock_registry
from fuzz.container_images.registry_cases import RegistryCase
from node_cluster import Cluster, pod
from patience import eventually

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


def test_an_outage_does_not_swap_the_image_even_on_a_new_host(cluster: Cluster, image: str) -> None:
    cluster.apply(task("offline", image))
    cluster.wait("offline", "jsonpath={.status.phase}=Succeeded")
    wait_for_text(cluster, "pod offline", "the container uses the host's file system")

    with mock_registry.running() as registry:
        registry.play(RegistryCase(fault="manifests-404"))
        cluster.apply(task("online", registry.reference))
        wait_for_text(cluster, "configmaps --namespace=kube-system", "registry-reached")

    cluster.add_node(2)
    cluster.apply(task("outage", image, "node-2"))
    wait_for_text(cluster, "pod outage", "ErrImagePull")
    assert "connection refused" in str(cluster.get("pod", "outage")["status"])
