"""Certificates renew themselves, and upgrades reach the processes outside of Ray."""

from __future__ import annotations

import time

import pytest
from patience import eventually, seconds
from stateful_cluster import SMALL, StatefulCluster, temporary

from actors.seams import system_seams
from cluster.lifecycle import intents, startup
from cluster.lifecycle.directory import kubeconfig
from cluster.lifecycle.progress import Progress
from raftstore.raft.folder import mark_corrupt

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(900),
    pytest.mark.needs("cluster", "pod-networks", "other-user"),
]
SHORT_LIVED = """
import datetime, sys
from cluster import pki
from cluster.cli.main import main
pki.VALID = datetime.timedelta(seconds=float(sys.argv.pop(1)))
main()
"""
UNDER_THE_TESTS_LOCK = """
import contextlib
from cluster.lifecycle import intents
intents.exclusive = lambda *_: contextlib.nullcontext()
"""


def is_renewed(cluster: StatefulCluster) -> bool:
    directory = str(cluster.directory)
    times = [each["certificates_expire_s"] for each in startup.components(directory).values()]
    return min(times) > time.time() + 300 * 86400 and not intents.unfinished(directory)


def test_certificates_renew_themselves() -> None:
    """Invariant: Certificates are renewed without a command, also after they have expired.

    Implemented in `certificate_renewal`, `repairs`.
    """
    with temporary() as cluster:
        done = cluster.python("-c", SHORT_LIVED, "86400", "up", *SMALL)
        assert done.returncode == 0, done.stderr
        eventually(lambda: is_renewed(cluster), usual_s=120)
        assert "No certificate expires" in cluster.raykube("certificates", "renew").stderr
        assert kubeconfig.certificate_of(cluster.home / "kubeconfig") == kubeconfig.certificate_of(
            cluster.directory / "kubeconfig"
        )
        cluster.fill()


@pytest.mark.more
def test_a_cluster_recovers_from_expired_certificates() -> None:
    with temporary() as cluster:
        cluster.raykube("up", "--nodes=1")
        cluster.fill()
        cluster.raykube("stop")
        valid_s = seconds(15)
        # The lock delays the renewal, which could get the lock first if `start` released it.
        with intents.exclusive(str(cluster.directory), Progress()):
            program = UNDER_THE_TESTS_LOCK + SHORT_LIVED
            done = cluster.python("-c", program, str(valid_s), "start", "--wait=0")
            assert done.returncode == 0, done.stderr
            eventually(
                lambda: "have expired" in cluster.raykube("status", code=5).stderr,
                usual_s=valid_s + 60,
            )
        eventually(lambda: is_renewed(cluster), usual_s=180)
        cluster.assert_whole()
        cluster.raykube("status")


@pytest.mark.more
@pytest.mark.parametrize("network", ["auto", "own"])
def test_an_upgrade_reloads_the_uplink_of_a_rootless_cluster(network: str) -> None:
    with temporary(12323) as cluster:
        cluster.raykube("up", *SMALL, f"--node-network={network}")
        cluster.fill()
        (before,) = [each for each in cluster.processes().values() if "uplink_server" in each]
        cluster.raykube("upgrade")
        (after,) = [each for each in cluster.processes().values() if "uplink_server" in each]
        assert after != before
        cluster.raykube("certificates", "renew", "--all")
        cluster.assert_whole()


@pytest.mark.more
def test_a_start_does_not_block_the_repair_that_it_waits_for() -> None:
    with temporary() as cluster:
        cluster.raykube("up", "--nodes=0", "--no-metrics")
        cluster.raykube("stop")
        mark_corrupt(system_seams().disk, str(cluster.directory / "store/store-1"))
        cluster.raykube("start")
