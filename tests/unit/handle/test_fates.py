"""The causes of a pod's loss. The inputs are the reasons that Kubernetes' components write."""

from __future__ import annotations

import pickle

import pytest

import raykube
from cluster.handle import fates

READY = {"spec": {}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}}
SILENT = {"spec": {}, "status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}
CORDONED = READY | {"spec": {"unschedulable": True}}


def disrupted(reason: str):
    return {"conditions": [{"type": "DisruptionTarget", "status": "True", "reason": reason}]}


def exited(**state: str):
    return {"containerStatuses": [{"name": "c", "state": {"terminated": state}}]}


@pytest.mark.parametrize(
    ("status", "is_gone", "node", "expected"),
    [
        ({}, False, CORDONED, None),
        (exited(reason="OOMKilled", containerID="1"), False, READY, None),
        (exited(reason="ContainerStatusUnknown"), False, READY, None),
        (exited(reason="ContainerStatusUnknown", containerID="1"), False, READY, "ContainerLost"),
        ({"reason": "SysctlForbidden"}, False, READY, None),
        ({"reason": "OutOfmemory"}, False, READY, "Rejected"),
        ({"reason": "DeadlineExceeded"}, False, READY, "LifetimeExpired"),
        ({}, False, SILENT, "NodeLost"),
        ({}, True, None, "NodeLost"),
        (disrupted("EvictionByEvictionAPI"), False, READY, None),
        (disrupted("EvictionByEvictionAPI"), True, CORDONED, "Drained"),
        (disrupted("TerminationByKubelet"), False, READY, "Evicted"),
        (disrupted("PreemptionByScheduler"), True, READY, "Preempted"),
        (disrupted("DeletionByTaintManager"), True, READY, "Evicted"),
        (disrupted("DeletionByTaintManager"), True, SILENT, "NodeLost"),
        (disrupted("DeletionByPodGC"), True, READY, "NodeLost"),
        (disrupted("DeletionByPodGC") | {"phase": "Failed"}, False, READY, "NodeLost"),
        (disrupted("OwnerExited"), True, SILENT, "OwnerExited"),
    ],
)
def test_the_reason_follows_from_the_pod_and_its_node(status, is_gone, node, expected) -> None:
    pod = {"metadata": {}, "spec": {"nodeName": "node-1"}, "status": status}
    fate = fates.with_node(fates.of_pod(pod, is_gone), pod, node)
    assert (fate and fate.reason) == expected


def test_the_error_survives_ray_and_matches_the_handlers_of_earlier_releases() -> None:
    from ray import cloudpickle
    from ray.exceptions import RayError, RayTaskError

    cause = raykube.InfrastructureError("Evicted", "why", 404)
    sent = RayTaskError("task", "traceback", cause, "title", 1, "127.0.0.1").to_bytes()
    received = RayError.from_bytes(sent).as_instanceof_cause()
    for error in (received, pickle.loads(cloudpickle.dumps(received))):
        assert (error.reason, error.message, error.code) == ("Evicted", "why", 404)
        for handled in (raykube.InfrastructureError, raykube.ApiError, OSError, RuntimeError):
            assert isinstance(error, handled)
