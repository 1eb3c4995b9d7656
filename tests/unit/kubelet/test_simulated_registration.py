"""Creating simulated nodes when the API server's responses are lost."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import Any

import pytest

from cluster.client import UnknownOutcome
from cluster.kubelet.simulated import registration
from cluster.kubelet.simulated.nodes import Model
from cluster.machinery import meta
from cluster.machinery.status import ApiError

NO_RESPONSE = UnknownOutcome("no response")
TIMEOUT = ApiError({"code": 504, "reason": "Timeout", "message": "the outcome is not known"})


class LossyClient:
    """Loses the first `losses` requests for each node, or only their responses."""

    def __init__(self, losses: int, *, executes: bool, error: Exception = NO_RESPONSE) -> None:
        self.error = error
        self.losses = losses
        self.executes = executes
        self.attempts: Counter[str] = Counter()
        self.nodes: set[str] = set()

    async def list(self, resource: str) -> meta.Object:
        return {"items": []}

    async def create(self, resource: str, node: meta.Object) -> None:
        name = meta.name(node)
        self.attempts[name] += 1
        if self.attempts[name] <= self.losses:
            if self.executes:
                self.nodes.add(name)
            raise self.error
        if name in self.nodes:
            raise ApiError({"code": 409, "reason": "AlreadyExists", "message": f"{name} exists"})
        self.nodes.add(name)


def register(client: Any) -> list[str]:
    return asyncio.run(registration.register(client, 2, Model(), fleets=["fleet"]))


@pytest.mark.parametrize("executes", [False, True])
@pytest.mark.parametrize("error", [NO_RESPONSE, TIMEOUT])
def test_nodes_are_created_although_requests_time_out(executes: bool, error: Exception) -> None:
    client = LossyClient(2, executes=executes, error=error)
    assert register(client) == ["sim-0", "sim-1"]
    assert client.nodes == {"sim-0", "sim-1"}
    assert client.attempts == {"sim-0": 3, "sim-1": 3}


def test_a_server_that_never_responds_is_reported_after_a_bounded_number_of_attempts() -> None:
    client = LossyClient(1000, executes=False)
    with pytest.raises(UnknownOutcome, match="no response"):
        register(client)
    assert max(client.attempts.values()) == registration.CREATE_ATTEMPTS


def test_a_name_that_another_client_took_first_is_an_error() -> None:
    client = LossyClient(0, executes=False)
    client.nodes.add("sim-1")
    with pytest.raises(ApiError, match="sim-1 exists"):
        register(client)
