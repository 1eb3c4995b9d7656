"""Decides when and where volumes move, which pods stop, and what each node does. No I/O."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from actors.backoff import exponential_s
from actors.placement import has_spot_label
from cluster.controllers import pods as pod_states
from cluster.controllers.node_fit import NodeFit
from cluster.machinery import local_volumes, meta, node_matching, shared_volumes, volume_moves
from cluster.machinery.ip_families import host_port
from cluster.machinery.meta import Object
from cluster.machinery.volume_moves import Move, Phase, Report, Request, Role, State, Transfer

_BACKOFF_S = 2.0, 300.0
_DEADLOCK_S = 300.0
_FAILED_TARGETS_MAX = 8
_STALE_COPIES_MAX = 8
"""A lost host never deletes its copy, so the oldest entries are dropped."""
_REFUSALS_SHOWN = 3


@dataclass(frozen=True)
class Group:
    """Volumes that move together, and the unfinished pods that use them."""

    volumes: Sequence[Object]
    pods: Sequence[Object]
    other_volumes: Sequence[Object]
    """The pods' volumes that stay where they are."""
    request: Request | None

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(sorted(map(meta.name, self.volumes)))


def merge_requests(requests: Iterable[Request]) -> Request | None:
    """Combine the requests of a group's volumes. A user's target and a drain's times both count."""
    ordered = sorted(requests, key=lambda request: not request.is_drain)
    if not ordered:
        return None
    target = next((request.target for request in ordered if request.target), "")
    deletes_pods = any(request.deletes_pods for request in ordered)
    return replace(ordered[0], target=target, deletes_pods=deletes_pods)


def immobility(volume: Object) -> str:
    """Say why a volume can never move, or return ""."""
    if shared_volumes.is_shared(volume):
        return "it is a shared volume"
    if local_volumes.awaits_restore(volume):
        return "it has not been restored yet"
    if not local_volumes.is_local(volume):
        return f"only volumes of {local_volumes.PROVISIONER} can move"
    if volume["spec"].get("nodeAffinity") != local_volumes.affinity_to(
        local_volumes.node_of(volume)
    ):
        return "its node affinity does not name exactly one node"
    if not local_volumes.is_handle(local_volumes.handle_of(volume)):
        return "its volumeHandle is invalid"
    is_released = (volume.get("status") or {}).get("phase") in ("Released", "Failed")
    is_deleted = volume["spec"].get("persistentVolumeReclaimPolicy") == "Delete"
    if is_released and (is_deleted or pod_states.is_deleting(volume)):
        return "it is being deleted"
    return ""


def is_bare(pod: Object) -> bool:
    return meta.controller_of(pod) is None


def is_overdue(request: Request, now_s: float) -> bool:
    return bool(request.stop_by_s) and now_s >= request.stop_by_s


def retry_at_s(move: Move, request: Request) -> float:
    """Return when a drain may try again. Each attempt can stop the volume's pods."""
    if not move.failed_targets:
        return 0.0
    first_s, limit_s = _BACKOFF_S
    remaining_s = request.deadline_s - move.changed_s
    if remaining_s > 0:
        # The volume is lost at the deadline, so the back-off must leave time for another attempt.
        limit_s = min(limit_s, max(first_s, remaining_s / 4))
    return move.changed_s + exponential_s(len(move.failed_targets), first_s, limit_s)


def choose_target(
    group: Group, nodes: Sequence[Object], fit: NodeFit, allows: Callable[[Object], bool]
) -> tuple[Object | None, str]:
    """Return the best node for a group, or None and the reason. `allows` checks its classes."""
    assert group.request is not None
    named = group.request.target
    sources = {local_volumes.node_of(volume) for volume in group.volumes}
    candidates = [node for node in nodes if local_volumes.hostname(node) not in sources]
    if named:
        candidates = [node for node in candidates if meta.name(node) == named]
    refusals = {meta.name(node): _refusal(group, node, fit, allows) for node in candidates}
    suitable = [node for node in candidates if not refusals[meta.name(node)]]
    if suitable:
        return min(suitable, key=lambda node: _rank(group, node, fit)), ""
    if not candidates:
        return None, f"there is no other node {named}".rstrip()
    counts = Counter(refusals.values())
    first_names = {text: name for name, text in sorted(refusals.items(), reverse=True)}
    reasons = [
        f"{first_names[text]} {text}" + (f", like {count - 1} more" if count > 1 else "")
        for text, count in counts.most_common(_REFUSALS_SHOWN)
    ]
    return None, f"no node is suitable: {'; '.join(reasons)}"


def _refusal(group: Group, node: Object, fit: NodeFit, allows: Callable[[Object], bool]) -> str:
    hostname = local_volumes.hostname(node)
    if not volume_moves.can_transfer(node):
        return "is simulated or runs an older release"
    if any(hostname in volume_moves.move_of(v).stale_copies for v in group.volumes):
        return "has yet to delete an earlier copy"
    if not allows(node):
        return "is outside the allowedTopologies of the class"
    # Without pods, nothing shows which taints the volume's future pods tolerate.
    is_guess = not group.pods and not (group.request and group.request.target)
    if is_guess and node_matching.untolerated((), node, ("NoSchedule", "NoExecute")):
        return "has a taint"
    return fit.refusal(node, group.pods, group.other_volumes)


def _rank(group: Group, node: Object, fit: NodeFit) -> tuple[object, ...]:
    hostname = local_volumes.hostname(node)
    failures = volume_moves.move_of(group.volumes[0]).failed_targets.count(hostname)
    is_spot = has_spot_label(node["metadata"].get("labels") or {})
    if group.pods:
        return (
            failures,
            fit.count_siblings(node, group.pods),
            is_spot,
            -fit.free_cpu(node),
            hostname,
        )
    # A later pod may use several of these volumes, so those of a namespace get the same node.
    namespace = (group.volumes[0]["spec"].get("claimRef") or {}).get("namespace", "")
    return failures, is_spot, hashlib.sha256(f"{namespace}/{hostname}".encode()).digest()


def begun(previous: Move, first: Move, now_s: float) -> Move:
    """Return a volume's record for the move that `first` describes."""
    return replace(
        previous,
        phase=Phase.COPYING,
        id=first.id,
        number=previous.number + 1,
        source=first.source,
        target=first.target,
        group=first.group,
        message="",
        is_cancelled=False,
        changed_s=now_s,
    )


def next_phase(
    move: Move,
    group: Group,
    source: Object | None,
    target: Object | None,
    now_s: float,
) -> tuple[Phase, str]:
    """Return the phase that a running move should have, and a message about it."""
    reports = _reports(move, group, target)
    states = {report.state for report in reports}
    if move.phase == Phase.STOPPING and states == {State.COMPLETE} and source is None:
        return Phase.MOVED, ""  # This is the only copy, so nothing may discard it.
    lost = f"{move.source} was lost before the copy was complete"
    if failure := _failure(move, group, target, reports):
        return Phase.FAILED, lost if source is None else failure
    assert group.request is not None
    pods = [pod for pod in group.pods if source and pod_states.node_name(pod) == meta.name(source)]
    if move.phase == Phase.STOPPING and states == {State.COMPLETE}:
        # A pod that reached the source after its seal would wait there forever.
        return Phase.STOPPING if any(map(pod_states.is_active, pods)) else Phase.MOVED, ""
    if move.phase == Phase.STOPPING and _is_deadlocked(move, group, pods, now_s):
        return Phase.FAILED, (
            "its pods share the volume, and their disruption budget never lets all of them stop: "
            "relax the budget, and move it again"
        )
    if move.phase == Phase.STOPPING:  # The target may need nothing more from a lost source.
        return Phase.STOPPING, ""
    if source is None:
        return Phase.FAILED, lost
    if is_overdue(group.request, now_s):
        return Phase.STOPPING, ""
    # A copy can be complete already if the store has lost the later updates of this move.
    if not states <= {State.CAUGHT_UP, State.COMPLETE}:
        return Phase.COPYING, ""
    bare = [pod for pod in pods if is_bare(pod) and pod_states.is_active(pod)]
    if bare and not group.request.deletes_pods:
        return Phase.COPYING, f"waiting for pod {meta.key(bare[0])}, which nothing would recreate"
    return Phase.STOPPING, ""


def _is_deadlocked(move: Move, group: Group, on_source: Sequence[Object], now_s: float) -> bool:
    """Return whether a budget waits for a replacement pod, which in turn waits for the move."""
    assert group.request is not None
    if group.request.stop_by_s or now_s - move.changed_s < _DEADLOCK_S:
        return False
    has_replacement = any(not pod_states.node_name(pod) for pod in group.pods)
    return has_replacement and any(map(pod_states.is_active, on_source))


def _reports(move: Move, group: Group, target: Object | None) -> list[Report]:
    """Return the target's report on each volume. A report on another move does not count."""
    by_handle = volume_moves.reports_of(target) if target else {}
    reports = [by_handle.get(local_volumes.handle_of(v), Report()) for v in group.volumes]
    return [report if report.id == move.id else Report() for report in reports]


def _failure(move: Move, group: Group, target: Object | None, reports: Sequence[Report]) -> str:
    if group.request is None:
        return "the request was cancelled"
    for volume in group.volumes:
        if meta.name(volume) not in move.group:
            return f"a new pod also uses the volume {meta.name(volume)}"
        if problem := immobility(volume):
            return problem
    for report in reports:
        if report.state == State.FAILED:
            return report.error
    if target is None or not meta.condition_is(target, "Ready"):
        return f"{move.target} was lost"
    # The target may be leaving. Only a source that is leaving too makes it worth the risk.
    is_last_chance = move.phase == Phase.STOPPING and group.request.is_drain
    if (target.get("spec") or {}).get("unschedulable") and not is_last_chance:
        return f"{move.target} was cordoned"
    return ""


def in_phase(move: Move, phase: Phase, message: str, now_s: float) -> Move:
    """Return a running move's record in another phase, with the copy that has become stale."""
    if phase == move.phase:
        return replace(move, message=message)
    changed = replace(move, phase=phase, message=message, changed_s=now_s)
    if changed.is_running:
        return changed
    loser = move.source if phase == Phase.MOVED else move.target
    copies = [*move.stale_copies.items(), (loser, move.id)][-_STALE_COPIES_MAX:]
    failed = () if phase == Phase.MOVED else (*move.failed_targets, move.target)
    return replace(changed, stale_copies=dict(copies), failed_targets=failed[-_FAILED_TARGETS_MAX:])


def transfers(volume: Object, nodes: Mapping[str, Object], now_s: float) -> dict[str, Transfer]:
    """Return what each node must do with a volume. Both dicts are keyed by hostname."""
    move = volume_moves.move_of(volume)
    orders = {}
    if may_discard(volume, nodes, now_s):
        orders = {name: Transfer(Role.DISCARD, id) for name, id in move.stale_copies.items()}
    source, target = nodes.get(move.source), nodes.get(move.target)
    if move.is_running and target is not None:
        seals = move.phase == Phase.STOPPING
        address = _address(source) if source else ""
        orders[move.source] = Transfer(
            Role.SEND, move.id, move.number, meta.name(target), "", seals
        )
        orders[move.target] = Transfer(Role.RECEIVE, move.id, move.number, move.source, address)
    return orders


def may_discard(volume: Object, nodes: Mapping[str, Object], now_s: float) -> bool:
    """Return whether stale copies may go. They may be all that remains of a lost node's volume."""
    if immobility(volume):
        return True
    owner = nodes.get(local_volumes.node_of(volume))
    try:
        request = volume_moves.request_of(volume) or Request()
    except ValueError:
        request = Request()
    is_due_to_vanish = bool(request.deadline_s) and now_s >= request.deadline_s
    return owner is not None and meta.condition_is(owner, "Ready") and not is_due_to_vanish


def without_discarded(volume: Object, nodes: Mapping[str, Object]) -> Move:
    """Return a volume's record without the stale copies whose deletion has been reported."""
    move, handle = volume_moves.move_of(volume), local_volumes.handle_of(volume)

    def is_discarded(hostname: str, move_id: str) -> bool:
        reports = volume_moves.reports_of(nodes[hostname]) if hostname in nodes else {}
        return reports.get(handle) == Report(move_id, State.DISCARDED)

    copies = {name: id for name, id in move.stale_copies.items() if not is_discarded(name, id)}
    return replace(move, stale_copies=copies)


def _address(node: Object) -> str:
    status = node.get("status") or {}
    hosts = [
        each["address"] for each in status.get("addresses") or () if each["type"] == "InternalIP"
    ]
    port = ((status.get("daemonEndpoints") or {}).get("kubeletEndpoint") or {}).get("Port", 0)
    return host_port(hosts[0], port) if hosts else ""
