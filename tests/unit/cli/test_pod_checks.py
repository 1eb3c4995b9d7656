"""The verdicts of `raykube doctor --pods`."""

from __future__ import annotations

import pytest

from cluster.cli.inspection import pod_checks
from cluster.compose import ClusterSpec

CLUSTER = ClusterSpec("a", "/a", 16, home="host=a", pod_networks=True, overlay_port=4799)
SERVICE = {"metadata": {"name": "s", "namespace": "n"}, "spec": {"clusterIP": "10.17.3.3"}}
PEER = {"metadata": {"labels": {"node": "node-1"}}, "status": {"podIP": "10.16.2.2"}}
STEPS = [*pod_checks.plan(CLUSTER, "node-0", SERVICE, PEER, ())]


def test_the_failed_step_is_named_with_its_remedy() -> None:
    passed, failed = pod_checks.judge("a", "node-0", STEPS, '["", "", "", "timed out"]')
    assert (passed.level, failed.level) == ("ok", "error")
    assert failed.message == "a pod on node-0 failed to reach a pod on node-1: timed out"
    assert "UDP port 4799" in failed.remedy


@pytest.mark.parametrize("report", ["", "[]", '["", ""]', '["", "'])
def test_an_incomplete_report_is_a_failure(report: str) -> None:
    assert [each.level for each in pod_checks.judge("a", "node-0", STEPS, report)] == ["error"]
