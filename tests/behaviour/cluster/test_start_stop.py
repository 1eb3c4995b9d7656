"""Restarting clusters: after a stop, after a power failure, and from older releases'
directories.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from cluster_commands import Cluster, fetch
from patience import eventually, seconds

from actors.hosts import ray_head
from capabilities import fixture_needs

pytestmark = pytest.mark.cluster

FOLDERS = sorted((Path(__file__).parent / "folders").glob("format-*.tar.xz"))
"""One archive per directory format, written by the first release with that format. Each has one
application and an example of everything that a cluster persists. Its processes were killed and its
logs removed.
"""
STOPPED = 6
WAIT = f"--wait={seconds(120):.0f}s"


@pytest.fixture(scope="module", params=FOLDERS, ids=lambda path: path.name)
@fixture_needs("pod-networks")
def released(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Cluster]:
    """Start a cluster from a directory that was left by a power failure."""
    folder = tmp_path_factory.mktemp("released")
    shutil.unpack_archive(request.param, folder / "home")
    cluster = Cluster("default", str(folder / "home"), str(folder / "kubeconfig"))
    assert cluster.raykube("status", check=False).returncode == STOPPED
    authority = (cluster.folder / "pki" / "ca.crt").read_bytes()
    try:
        cluster.raykube("up", "--kubeconfig", cluster.kubeconfig, WAIT)
        assert (cluster.folder / "pki" / "ca.crt").read_bytes() == authority
        yield cluster
    finally:
        cluster.raykube("down", check=False)
    assert not cluster.folder.exists()


def page(cluster: Cluster) -> str:
    address = cluster.out("get", "service", "web", "-o", "jsonpath={.spec.clusterIP}")
    return str(eventually(lambda: fetch(f"http://{address}/"), "the application's page"))


def power_cut(cluster: Cluster) -> None:
    """Kill all control plane and node processes at once."""
    head = ray_head.load(str(cluster.folder))
    assert head is not None
    for pid in ray_head.processes(head):
        with contextlib.suppress(ProcessLookupError):  # It died with an earlier process.
            os.kill(pid, signal.SIGKILL)


def test_a_cluster_directory_of_a_released_version_starts_with_its_data(released: Cluster) -> None:
    """Invariant: Every later version opens the cluster directory of a released version, with all
    its data; a directory in a newer format is rejected and left unchanged.

    Implemented in `directory.spec_file`. See also
    `test_a_newer_directory_format_is_rejected_with_the_required_version`.
    """
    assert page(released) == "kept note\n"
    assert released.get("secret", "word")["data"] == {"word": "a2VwdC1zZWNyZXQ="}
    assert released.get("note", "kept")["spec"] == {"text": "kept custom resource"}
    assert "texts:1" in released.raykube("image", "list").stdout
    assert released.out("exec", "deploy/web", "--", "cat", "/image/data/text") == (
        "text of the image\n"
    )
    nodes = {node["metadata"]["name"] for node in released.get("nodes")["items"]}
    assert nodes == {"node-0", "sim-0"}
    (pod,) = released.get("pods", "-l", "app=web")["items"]
    assert pod["status"]["containerStatuses"][0]["restartCount"] == 1


def test_a_cluster_recovers_after_a_stop_or_a_power_loss(released: Cluster) -> None:
    """The cluster has already recovered from a power failure: see `released`.

    Invariant: A cluster recovers completely after a stop or a power cut.

    Implemented in `start`, `directory.key_files`.
    """
    kept = released.get("secret", "word")
    assert "running already" in released.raykube("start", WAIT).stderr
    released.raykube("stop")
    assert str(released.folder) not in Path("/proc/self/mounts").read_text()
    assert released.raykube("status", check=False).returncode == STOPPED
    assert "stopped" in released.raykube("clusters").stdout
    again = released.raykube("up", "--members=5", check=False)
    assert "was created with members=" in again.stderr
    released.raykube("start", WAIT)
    assert released.get("secret", "word") == kept
    assert page(released) == "kept note\n"


@pytest.mark.more  # The `released` fixture already covers one power failure.
def test_a_cluster_survives_a_power_cut_while_it_runs(released: Cluster) -> None:
    released.kubectl("create", "configmap", "written-last")
    power_cut(released)
    released.raykube("up", WAIT)
    assert released.get("configmap", "written-last")
    assert page(released) == "kept note\n"
