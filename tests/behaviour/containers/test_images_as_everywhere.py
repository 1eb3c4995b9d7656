"""`--image=nginx` works. If the registry is unreachable, a pod falls back or reports what to do."""

from __future__ import annotations

import json
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import image_archives
import pytest
from node_cluster import Cluster
from patience import eventually
from registries import docker_registry

from cluster.engine.images import packing
from cluster.engine.images.store import ImageStore
from cluster.engine.system.host import architecture

PAGE = "the first page"
AWAY = "127.0.0.1:9"
"""An address on which nothing listens."""
SLEEP = ("--", "sleep", "1000")
pytestmark = pytest.mark.needs("kubectl", "mounts", "docker-registry", "busybox", "pod-networks")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Yield a cluster whose docker.io is a test registry, with a library/nginx built from
    busybox.
    """
    top = tmp_path_factory.mktemp("images")
    serve = ["sh", "-c", f"echo '{PAGE}' > /var/index.html; exec httpd -f -p 80 -h /var"]
    archive = image_archives.busybox(top / "nginx.tar", "nginx:latest", Cmd=serve)
    store = ImageStore(str(top / "store"))
    packing.load(store, str(archive), architecture())
    with docker_registry(top / "registry") as registry:
        registry.push(Path(store.folder), "library/nginx", "latest")
        hub = {"docker.io": {"server": f"http://{registry.address}"}}
        node = {"registries": hub, "host_files": "offline"}
        made = Cluster(tmp_path_factory.mktemp("cluster"), node=node, own_networks=True)
        yield made
        made.close()


def run(cluster: Cluster, name: str, image: str, *command: str) -> None:
    on_node = json.dumps({"spec": {"nodeName": "node-1", "terminationGracePeriodSeconds": 1}})
    words = ("run", name, f"--image={image}", f"--overrides={on_node}")
    cluster.kubectl(*words, *(("--command",) if command else ()), *command)


def event(cluster: Cluster, name: str, beginning: str) -> str:
    """Wait for the pod's event with this prefix, and return its reason and message."""

    def found() -> str:
        events = cluster.get("events", f"--field-selector=involvedObject.name={name}")["items"]
        texts = [f"{each['reason']}: {each['message']}" for each in events]
        return next((text for text in texts if text.startswith(beginning)), "")

    text: str = eventually(found, beginning)
    return text


def test_an_image_is_pulled_by_its_short_name_and_serves_its_page(cluster: Cluster) -> None:
    run(cluster, "web", "nginx")
    cluster.wait("web", "condition=Ready")
    address = cluster.get("pod", "web")["status"]["podIP"]

    def page() -> bytes:
        answer: bytes = urllib.request.urlopen(f"http://{address}/", timeout=10).read()
        return answer

    assert eventually(page) == f"{PAGE}\n".encode()
    assert event(cluster, "web", "Pulling: ") == 'Pulling: Pulling image "nginx"'
    assert event(cluster, "web", 'Pulled: Successfully pulled image "nginx" in ')
    cluster.kubectl("delete", "pod", "web")


def test_without_a_registry_a_pod_without_a_command_reports_a_remedy(cluster: Cluster) -> None:
    run(cluster, "waiting", f"{AWAY}/nginx")
    text = event(cluster, "waiting", "Failed: Failed to pull image")
    assert "cannot be reached" in text
    assert "raykube images load" in text
    cluster.kubectl("delete", "pod", "waiting")


def test_an_image_that_the_registry_does_not_have_is_an_error(cluster: Cluster) -> None:
    run(cluster, "missing", "ngnix", *SLEEP)

    def reason() -> Any:
        (status,) = cluster.get("pod", "missing")["status"]["containerStatuses"]
        return status["state"]["waiting"]["reason"]

    eventually(lambda: reason() in ("ErrImagePull", "ImagePullBackOff"))
    cluster.kubectl("delete", "pod", "missing")
