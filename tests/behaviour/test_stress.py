"""Stress tests touch only what is their own, and notice pods that never start."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from cluster.machinery.status import ApiError
from cluster.stress import profile, runner
from cluster.stress.load import NAMESPACE, Plan
from raykube.testing import dev_cluster

PROFILE = profile.read(profile.KUBERNETES)


def test_a_namespace_that_is_there_already_is_left_alone() -> None:
    with dev_cluster() as kube:
        kube.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}})
        with pytest.raises(ApiError, match="already exists"):
            asyncio.run(runner.run(kube.kubeconfig, Plan(1, 0, 0, 0), PROFILE, print))
        assert "deletionTimestamp" not in kube.get("namespace", NAMESPACE)["metadata"]


def test_pods_that_never_start_fail_the_test(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "_until_ready", lambda _load: asyncio.sleep(0))
    impatient = replace(PROFILE, p99_s={**PROFILE.p99_s, profile.POD_START: 0.05})
    with dev_cluster() as kube:  # none of its nodes is for these pods
        result = asyncio.run(runner.run(kube.kubeconfig, Plan(2, 0, 0, 0.1), impatient, print))
    assert (result["verdict"], result["figures"]["failedRequests"]) == ("Failed", 0)
    assert any("starts of pods" in reason for reason in result["reasons"])
