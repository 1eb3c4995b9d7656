"""Commands find volumes by name, and warn of those that a draining host will take with it."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import pytest

from cluster.lifecycle import volumes
from cluster.lifecycle.errors import InvalidRequest
from cluster.machinery import shared_volumes
from cluster.machinery.meta import Object

SHARED = {
    "metadata": {"name": "pvc-1"},
    "spec": {
        "capacity": {"storage": "1Gi"},
        "claimRef": {"namespace": "wiki", "name": "uploads"},
        "csi": {"driver": shared_volumes.DRIVER, "volumeHandle": "pvc-1"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [shared_volumes.host_term("home")]}},
    },
    "status": {"phase": "Bound"},
}


def node(*, is_cordoned: bool) -> Object:
    return {
        "metadata": {"labels": {shared_volumes.HOST_LABEL: "home"}},
        "spec": {"unschedulable": is_cordoned},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]},
    }


def test_a_shared_volume_is_reported_when_its_only_host_drains() -> None:
    volume = volumes.describe(SHARED, {"node-0": node(is_cordoned=True)})
    assert volumes.warnings([volume]) == []
    [warning] = volumes.warnings([volume], {"node-0"})
    assert "wiki/uploads cannot move, and will be lost" in warning


def test_a_shared_home_outlives_the_drain_of_one_of_its_hosts() -> None:
    nodes = {"node-0": node(is_cordoned=True), "node-1": node(is_cordoned=False)}
    assert volumes.warnings([volumes.describe(SHARED, nodes)], {"node-0"}) == []


def refusal(name: str, claim_namespace: str) -> InvalidRequest:
    """Select a claim in a cluster whose only claim, `data`, has no volume yet."""

    async def find(kind: object, name: str, namespace: str = "") -> Object | None:
        exists = (kind, name, namespace) == (volumes.CLAIMS, "data", claim_namespace)
        return {"spec": {}} if exists else None

    with pytest.raises(InvalidRequest) as raised:
        asyncio.run(volumes.select(Mock(find=find), [name], "default", ""))
    return raised.value


@pytest.mark.parametrize("kind", ["pvc", "persistentvolumeclaims"])
def test_a_name_in_kubectls_style_gets_a_hint(kind: str) -> None:
    assert "write data or NAMESPACE/data" in refusal(f"{kind}/data", "default").hint


def test_a_namespace_may_be_called_pvc() -> None:
    assert "the claim pvc/data has no volume yet" in str(refusal("pvc/data", "pvc"))
