"""A cluster that loses most of its store refuses to run empty, and one command recovers it."""

from __future__ import annotations

import shutil

import pytest
from patience import eventually
from stateful_cluster import temporary

from cluster.cli.errors import FAILED, NOT_READY, STOPPED, USAGE

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.needs("cluster", "pod-networks", "other-user"),
    pytest.mark.more,
    pytest.mark.timeout(600),
]
USER = 12329


@pytest.mark.parametrize("user", [None, USER])
def test_a_cluster_is_recovered_from_one_member_with_its_volumes(user: int | None) -> None:
    with temporary(user) as cluster:
        cluster.raykube("up", "--nodes=1", "--no-metrics", "--no-ingress")
        cluster.fill()
        assert "no leader" not in cluster.raykube("store", "status").stderr
        assert "nothing to recover" in cluster.raykube("store", "recover", code=USAGE).stderr
        with cluster.api() as api:
            version = api.get("secret", "kept")["metadata"]["resourceVersion"]
        # Otherwise the supervisor could replace one member before the other is lost.
        for member in ("store-0", "store-2"):
            cluster.raykube("kill", member, "--hold=1h")
        for member in ("store-0", "store-2"):
            shutil.rmtree(cluster.directory / "store" / member)
            cluster.raykube("kill", member, "--release")
        eventually(lambda: "store recover" in cluster.raykube("status", code=NOT_READY).stderr)
        eventually(lambda: "no leader" in cluster.raykube("store", "status").stderr)
        assert "from store-1" in cluster.raykube("store", "recover").stderr
        cluster.assert_whole()
        with cluster.api() as api:
            watch = f"/api/v1/secrets?watch=true&timeoutSeconds=5&resourceVersion={version}"
            assert '"code":410' in api.kubectl("get", "--raw", watch)

        cluster.raykube("stop")
        for member in ("store-0", "store-1"):
            shutil.rmtree(cluster.directory / "store" / member)
        assert "store recover" in cluster.raykube("start", code=FAILED).stderr
        cluster.raykube("status", code=STOPPED)
        assert "no quorum" in cluster.raykube("store", "snapshot", "backup.db").stderr
        assert "from store-2" in cluster.raykube("store", "recover").stderr
        cluster.assert_whole()

        cluster.raykube("down")
        restore = cluster.raykube("up", "--nodes=0", "--members=1", "--restore=backup.db")
        assert "without a quorum" in restore.stderr
        cluster.assert_whole(volume=False)


def test_a_stopped_cluster_accepts_an_older_copy_of_its_store_only_on_request() -> None:
    with temporary() as cluster:
        store, older = cluster.directory / "store", cluster.home / "older"
        cluster.raykube("up", "--nodes=0", "--members=1", "--no-metrics")
        cluster.raykube("stop")
        shutil.copytree(store, older)
        cluster.raykube("start")
        cluster.raykube("stop")
        shutil.rmtree(store)
        older.rename(store)
        mark = store / "store-0.committed"
        assert f"delete {mark}" in cluster.raykube("start", code=NOT_READY).stderr
        cluster.raykube("stop")
        mark.unlink()
        cluster.raykube("start")
