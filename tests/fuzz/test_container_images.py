"""Replays the results of containerd 2.3.4 for generated layers and registry responses."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
import unprivileged_runtime
from fuzz.container_images import comparison, mock_registry, ours, recordings

from cluster.engine.system import id_maps


def replay_layers(directory: Path, *, may_mount: bool) -> None:
    differences = [
        f"seed {seed}, {view}: {difference}"
        for seed, case, theirs in recordings.load_layers()
        for view, result in ours.unpack(case, directory, may_mount=may_mount).items()
        for difference in comparison.compare_trees(theirs, result, id_maps.available())
    ]
    assert not differences, "\n".join(differences)


async def replay_on_node(node: unprivileged_runtime.Node) -> None:
    replay_layers(node.home, may_mount=node.host != "restricted")


@pytest.mark.needs("other-user")
@pytest.mark.parametrize("host", ["privileged", "subordinate", "single", "restricted"])
def test_layers_unpack_to_the_same_files_as_in_containerd(host: str, tmp_path: Path) -> None:
    unprivileged_runtime.run(host, replay_on_node, tmp_path)


def test_pulls_succeed_and_fail_as_in_containerd(tmp_path: Path) -> None:
    differences = []
    with mock_registry.running() as mock:
        for seed, case, theirs in recordings.load_pulls():
            result = asyncio.run(ours.pull(mock, case, tmp_path))
            for difference in comparison.compare_pulls(case, theirs, result):
                differences.append(f"seed {seed} ({case}): {difference}")
    assert not differences, "\n".join(differences)
