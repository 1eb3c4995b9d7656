"""The operations that a supervisor or a standby runs when a restart cannot fix a problem."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from actors import certificates
from actors.errors import MachineAway
from actors.repairs import Repair
from cluster.compose import ClusterSpec
from cluster.compose.control_plane_hosts import MOVABLE
from cluster.compose.store_access import KINDS
from cluster.lifecycle import requests
from raftstore.failures import Reason

MUST_MOVE, BETTER_HOST = "MustMove", "BetterHost"
"""The reasons of `placement_review`."""
SETTLING_S = 10.0
"""The delay of a move that is not urgent, because hosts often join at almost the same time."""
REPLAYING_S = 10.0
"""How long restarts may try to apply an entry before the member is replaced."""


def build(
    directory: str,
    kinds: Sequence[str],
    reason: str,
    request: requests.Request,
    after_s: float = 0.0,
) -> Repair:
    home, name = os.path.split(directory)
    arguments = requests.arguments(name, request)
    return Repair(kinds, (str(reason),), arguments, {"RAYKUBE_HOME": home}, after_s)


def of_supervisor(cluster: ClusterSpec) -> Iterator[Repair]:
    repair = partial(build, cluster.folder)
    # With the additional day, one run renews the certificates that were issued moments apart.
    yield repair(
        (), certificates.EXPIRING, requests.RenewCertificates(certificates.RENEWAL_S + 86400)
    )
    if cluster.members > 1:
        yield repair(KINDS, Reason.DATA_DAMAGED, requests.ReplaceMember("{name}"))
        yield repair(KINDS, Reason.ENTRY_NOT_APPLIED, requests.ReplaceMember("{name}"), REPLAYING_S)
    yield repair((), MUST_MOVE, requests.ReconcilePlacement("{name}"))
    yield repair((), BETTER_HOST, requests.ReconcilePlacement("{name}"), SETTLING_S)
    if grace_s := cluster.machine_grace_period_s:
        replace_host = requests.ReplaceHost("{machine}")
        yield repair(MOVABLE, MachineAway.failure_reason, replace_host, grace_s)


def has_damaged_data(member: Mapping[str, Any]) -> bool:
    return member.get("reason") == Reason.DATA_DAMAGED


def needs_recovery(members: Sequence[Mapping[str, Any]]) -> bool:
    """Return whether a store has a survivor, but has lost too many members for any repair."""
    causes = Reason.DATA_DAMAGED, Reason.REMOVED, MachineAway.failure_reason
    voters = [member for member in members if member.get("facts", {}).get("is_voter", True)]
    remaining = sum(member.get("reason") not in causes for member in voters)
    has_survivor = any(member.get("reason") not in causes for member in members)
    return has_survivor and 2 * remaining <= len(voters)
