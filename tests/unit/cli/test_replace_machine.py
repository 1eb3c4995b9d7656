"""Which components move when a host is lost, according to the supervisor's last status."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from actors import discovery
from actors.component import ActorSpec
from cluster.compose import ClusterSpec
from cluster.lifecycle.hosts.replace_machine import LostComponents

KINDS = {"store-0": "store", "store-1": "store", "api-server-0": "api-server",
         "scheduler-0": "scheduler", "node-0": "node", "node-1": "node"}  # fmt: skip
ACTORS = [ActorSpec(name, kind, ()) for name, kind in KINDS.items()]


def lost(folder: Path, away: set[str]) -> LostComponents:
    def entry(name: str) -> dict[str, Any]:
        host = "address=10.0.0.2" if name in away else "address=10.0.0.1"
        return {"kind": KINDS[name], "host": host, "phase": "away" if name in away else "running"}

    discovery.publish(str(folder), {name: entry(name) for name in KINDS})
    return LostComponents.of(ClusterSpec("c", str(folder), 16), "10.0.0.2")


@pytest.mark.parametrize(
    ("away", "members", "started_anew"),
    [
        ({"node-1"}, [], []),
        ({"store-1", "scheduler-0", "node-1"}, ["store-1"], ["scheduler-0"]),
        # Clients would not find the only API server at its new address.
        ({"api-server-0"}, [], ["api-server-0", "scheduler-0", "node-0", "node-1"]),
    ],
)
def test_components_of_a_lost_host_move_except_its_node(
    tmp_path: Path, away: set[str], members: list[str], started_anew: list[str]
) -> None:
    found = lost(tmp_path, away)
    assert found.members == members
    changed = [actor.name for actor in found.changed(ACTORS)] if found.others else []
    assert changed == started_anew
