"""A full cluster, started with `raykube up` and shared by all tests in this directory."""

from __future__ import annotations

import contextlib
import shutil
import tempfile
import time
from collections.abc import Iterator

import pytest
from cluster_commands import Cluster
from patience import seconds

from capabilities import fixture_needs


@pytest.fixture(scope="package")
@fixture_needs("cluster")
def cluster() -> Iterator[Cluster]:
    """3 store members, an API server, 2 schedulers and managers, 3 nodes, on Ray."""
    home = tempfile.mkdtemp(prefix="rk-")  # The path must be short: it holds a Unix socket.
    running = Cluster("test", home, f"{home}/kubeconfig")
    begun = time.monotonic()
    started = running.raykube(
        "up",
        "--etcd",
        "--kubeconfig",
        running.kubeconfig,
        "--wait",
        f"{seconds(120):.0f}s",
        "--retain",
        check=False,
    )
    print(f"\nraykube up took {time.monotonic() - begun:.1f} s\n{started.stderr}")
    try:
        if started.returncode != 0:
            logs = "".join(
                f"\n--- {path.name}\n{path.read_text(errors='replace')[-2000:]}"
                for path in (running.folder / "logs").glob("*.log")
            )
            pytest.fail(f"raykube up failed:\n{started.stderr}{logs}")  # for each test here
        yield running
    finally:
        running.raykube("down", check=False)
        shutil.rmtree(home, ignore_errors=True)


@contextlib.contextmanager
def _namespace_for(cluster: Cluster, owner: str) -> Iterator[str]:
    name = "t-" + "".join(c if c.isalnum() else "-" for c in owner.lower())[-50:]
    name = name.strip("-")
    cluster.kubectl("create", "namespace", name)
    yield name
    cluster.kubectl("delete", "namespace", name, "--wait=false", check=False)


@pytest.fixture
def namespace(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[str]:
    """A namespace for one test; it is deleted without waiting."""
    with _namespace_for(cluster, request.node.name) as name:
        yield name


@pytest.fixture(scope="module")
def module_namespace(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[str]:
    """A namespace for the objects that the tests of one file share."""
    with _namespace_for(cluster, request.path.stem) as name:
        yield name
