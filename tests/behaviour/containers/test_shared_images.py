"""Nodes with separate image stores share loaded images and the layers of pulled images."""

from __future__ import annotations

import base64
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import image_archives
import pytest
from node_cluster import Cluster, pod
from patience import eventually, timeout
from registries import PASSWORD, USER, OwnRegistry, digest, own_registry

from cluster.engine.images import documents, packing
from cluster.engine.images.roots import Roots
from cluster.engine.images.store import ImageStore, StoredImage
from cluster.engine.system.host import architecture
from cluster.kubelet.images import manager

pytestmark = pytest.mark.needs("kubectl", "containers", "busybox")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    node = {"registries": {"*": {"plain_http": True}}, "host_files": "offline"}
    running = Cluster(tmp_path_factory.mktemp("cluster"), node=node, shares_images=True)
    for number in (2, 3):
        running.add_node(number)
    eventually(lambda: running.kubectl("get", "nodes").count(" Ready") == 3)
    yield running
    running.close()


@pytest.fixture
def registry(tmp_path: Path) -> Iterator[OwnRegistry]:
    """Serve an image behind an index, as Docker Hub does."""
    load(ImageStore(str(tmp_path / "layout")), "any:1", tmp_path.name)
    with own_registry(tmp_path / "layout") as own:
        entry = {"mediaType": own.media_type, "digest": own.top, "size": len(own.blobs[own.top])}
        index = json.dumps({"mediaType": documents.OCI_INDEX, "manifests": [entry]}).encode()
        own.top = digest(index)
        own.blobs[own.top] = index
        yield own


def store_of(cluster: Cluster, number: int) -> ImageStore:
    return ImageStore(
        str(cluster.folder / ("node" if number == 1 else f"node-{number}") / "images")
    )


def load(store: ImageStore, name: str, text: str) -> StoredImage:
    base = image_archives.layer(image_archives.busybox_files())
    layers = [base, image_archives.layer({"text": text.encode()})]
    archive = image_archives.archive(Path(f"{store.folder}.tar"), [name], layers)
    return packing.load(store, str(archive), architecture())[0]


def load_and_share(cluster: Cluster, number: int, name: str, text: str) -> StoredImage:
    image = load(store := store_of(cluster, number), name, text)
    eventually(lambda: store.catalog()[name].is_shared)
    return image


def reader(name: str, number: int, image: str, policy: str, **spec: Any) -> dict[str, Any]:
    container = {"image": image, "imagePullPolicy": policy}
    spec |= {"nodeName": f"node-{number}", "restartPolicy": "Never"}
    return pod(name, "busybox", "cat", "/text", container=container, **spec)


def run(cluster: Cluster, *pods: dict[str, Any]) -> str:
    """Run pods to completion, and return the log of the last one."""
    cluster.apply(*pods)
    names = [f"pod/{each['metadata']['name']}" for each in pods]
    cluster.kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", *names, timeout())
    return cluster.kubectl("logs", names[-1]).strip()


def expect_refusal(cluster: Cluster, refused: dict[str, Any], text: str) -> None:
    cluster.apply(refused)
    name = refused["metadata"]["name"]
    eventually(lambda: text in str(cluster.get("pod", name)["status"]), text)
    cluster.kubectl("delete", "pod", name)


def blob_gets(registry: OwnRegistry) -> list[str]:
    return [path for path, _ in registry.seen if "/blobs/" in path]


def test_pods_on_three_nodes_cost_the_registry_one_download(
    cluster: Cluster, registry: OwnRegistry, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(manager, "FIRST_PROGRESS_S", 0.25)
    registry.rejections = {"/blobs": [(503, "1")]}
    image = f"{registry.address}/app:latest"
    run(cluster, *(reader(f"many-{index}", index % 3 + 1, image, "Always") for index in range(6)))
    assert registry.manifest_gets == 2, "the index and the manifest"
    assert len(blob_gets(registry)) == len(set(blob_gets(registry))) + 1, "one request was rejected"
    assert " MB" in cluster.kubectl("get", "events", "--field-selector=reason=PullProgress")


def test_a_private_image_needs_credentials_and_a_peers_damaged_layer_is_rejected(
    cluster: Cluster, registry: OwnRegistry, tmp_path: Path
) -> None:
    registry.token, image = "token", f"{registry.address}/private:1"
    auths = json.dumps({"auths": {registry.address: {"username": USER, "password": PASSWORD}}})
    secret: dict[str, Any] = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "pull"}}
    secret["data"] = {".dockerconfigjson": base64.b64encode(auths.encode()).decode()}
    cluster.apply(secret | {"type": "kubernetes.io/dockerconfigjson"})
    allowed = {"imagePullSecrets": [{"name": "pull"}]}
    run(cluster, reader("owner", 1, image, "IfNotPresent", **allowed))
    expect_refusal(cluster, reader("stranger", 2, image, "IfNotPresent"), "pull access denied")

    layer = ImageStore(str(tmp_path / "layout")).images()[0].layers[-1]
    path = f"/api/v1/nodes/node-1/proxy/images/v2/{registry.address}/private/blobs/{layer.digest}"
    proxied = subprocess.run(cluster.command("get", "--raw", path), capture_output=True, text=True)
    assert "only nodes may read images" in proxied.stderr

    Path(store_of(cluster, 1).path(layer.digest)).write_bytes(bytes(layer.size_bytes))
    registry.seen.clear()
    assert run(cluster, reader("second", 2, image, "IfNotPresent", **allowed)) == tmp_path.name
    assert blob_gets(registry) == [f"/v2/private/blobs/{layer.digest}"]


def test_a_loaded_image_is_run_replaced_and_removed_on_all_nodes(cluster: Cluster) -> None:
    name = "localhost:9/loaded:1"
    first = load_and_share(cluster, 1, name, "first")
    cluster.add_node(4)
    assert run(cluster, reader("late", 4, name, "Never")) == "first"
    second = load_and_share(cluster, 2, name, "second")
    assert run(cluster, reader("replaced", 4, name, "IfNotPresent")) == "second"
    eventually(lambda: not store_of(cluster, 1).has(first.layers[-1].digest))

    cluster.kubectl("delete", "pod", "late", "replaced")
    cluster.kubectl("delete", "configmap", "--namespace=kube-system", "raykube-images")
    eventually(lambda: name in cluster.kubectl("get", "configmaps", "-A", "-o", "json"))
    Roots(store_of(cluster, 2)).remove(second.image_id)
    eventually(lambda: not [*Path(store_of(cluster, 4).folder).glob("layers/*")])
    assert not [*Path(store_of(cluster, 4).folder).glob("blobs/*/*")]


def test_the_hosts_files_do_not_replace_a_loaded_image_that_no_node_has(cluster: Cluster) -> None:
    image = load_and_share(cluster, 1, "localhost:9/lost:1", "lost")
    Path(store_of(cluster, 1).path(image.layers[-1].digest)).unlink()
    expect_refusal(cluster, reader("lost", 3, "localhost:9/lost:1", "Always"), "load it again")
