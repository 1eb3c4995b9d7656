"""The commands that the supervisor runs when a restart cannot fix a component."""

from __future__ import annotations

import os
from collections.abc import Iterator

from actors.repairs import AWAY, Repair
from cluster.compose.cluster_spec import ClusterSpec
from cluster.compose.store_access import KINDS
from raftstore.failures import APPLY_FAILED, CORRUPT

WITHOUT_NODES = (*KINDS, "api-server", "controller-manager", "scheduler", "fleet")
DAMAGED = ("CorruptLog:", "CorruptSnapshot:", CORRUPT, "is not the one that the others know")
"""Parts of the errors of a member whose directory is damaged or was wiped."""
LEADERLESS_S = 30.0
REPLAYING_S = 10.0
"""How long restarts may try to apply an entry before the member is replaced."""


def command(cluster: str, *words: str) -> tuple[str, ...]:
    """Return the Python interpreter arguments that run a raykube command on this cluster."""
    return ("-m", "cluster.cli", *words, "--name", cluster)


def environment(folder: str) -> dict[str, str]:
    return {"RAYKUBE_HOME": os.path.dirname(folder)}


def repairs(cluster: ClusterSpec) -> Iterator[Repair]:
    home = environment(cluster.folder)
    if cluster.members > 1:
        replace_member = command(cluster.name, "store", "replace-member", "{name}")
        yield Repair(KINDS, DAMAGED, replace_member, home)
        yield Repair(KINDS, (APPLY_FAILED,), replace_member, home, REPLAYING_S)
        # After a restore or a move, a wiped member founds another store, which never has a leader.
        if_foreign = (*replace_member, "--if-foreign")
        yield Repair(KINDS, ("no leader is known",), if_foreign, home, LEADERLESS_S)
    if grace_s := cluster.machine_grace_period_s:
        replace_machine = command(cluster.name, "replace-machine", "{machine}")
        yield Repair(WITHOUT_NODES, (AWAY,), replace_machine, home, grace_s)
