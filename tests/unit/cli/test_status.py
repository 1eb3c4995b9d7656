"""The table of `raykube status`."""

from __future__ import annotations

from typing import Any

from cluster.cli.inspection.status import LISTED_NODES_MAX, table


def states(node_count: int) -> dict[str, dict[str, Any]]:
    ready = {"kind": "node", "ready": True, "phase": "running", "restarts": 1, "facts": {}}
    nodes = {f"node-{number}": dict(ready) for number in range(node_count)}
    return nodes | {"store-0": ready | {"kind": "store"}}


def names(text: str) -> list[str]:
    return [line.split()[0] for line in text.splitlines()[1:]]


def test_a_few_nodes_are_listed() -> None:
    picture = states(LISTED_NODES_MAX)
    assert names(table(picture, all_nodes=False)) == sorted(picture)


def test_of_many_nodes_only_those_with_a_problem_or_a_fault_are_listed() -> None:
    picture = states(1000)
    picture["node-7"] |= {"ready": False, "phase": "away"}
    picture["node-8"] |= {"facts": {"faults": [{"fault": "pause"}]}}
    picture["node-9"] |= {"facts": {"conditions": ["DiskPressure"]}}
    text = table(picture, all_nodes=False)
    assert names(text)[:-1] == ["node-7", "node-8", "node-9", "store-0"]
    assert text.endswith(
        "997 healthy nodes are not listed (restarts: 997): --all-nodes lists them."
    )
    assert names(table(picture, all_nodes=True)) == sorted(picture)
