"""A user's probe selects pods by their current role."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from cluster.client import commands
from cluster.lab.chaos.faults import pod_roles
from cluster.lab.chaos.faults.injector import NoTarget
from cluster.lab.chaos.spec.experiment import read

WHERE = {"exec": ["role"], "container": "db", "contains": "primary", "timeout": "1m"}


def select(monkeypatch: pytest.MonkeyPatch, matches: bool, **results: Any) -> list[str]:
    monkeypatch.setattr(commands, "execute", AsyncMock(side_effect=results.values()))
    pods = {name: {} for name in results}
    return [*asyncio.run(pod_roles.select(Mock(), pods, WHERE | {"matches": matches}))]


@pytest.mark.parametrize(("matches", "names"), [(True, ["a"]), (False, ["b", "c"])])
def test_a_pod_that_does_not_respond_has_no_role(
    monkeypatch: pytest.MonkeyPatch, matches: bool, names: list[str]
) -> None:
    results = {"a": (0, "primary"), "b": (0, "replica"), "c": (1, "primary"), "d": TimeoutError()}
    assert select(monkeypatch, matches, **results) == names


def test_a_mistyped_command_does_not_make_every_pod_a_replica(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with pytest.raises(NoTarget, match="a: exit code 127, 'role: not found'"):
        select(monkeypatch, False, a=(127, "role: not found"))


@pytest.mark.parametrize(("where", "runs_code"), [(WHERE, True), ({"http": {"port": 80}}, False)])
def test_a_command_in_a_pod_counts_as_code(where: dict[str, Any], runs_code: bool) -> None:
    fault = {"action": "Partition", "target": {"pods": {}}, "to": {"pods": {"where": where}}}
    head = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "Experiment"}
    experiment = read(head | {"metadata": {"name": "x"}, "spec": {"faults": [fault]}})
    assert experiment.runs_code_in_pods == runs_code
