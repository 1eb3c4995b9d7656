"""Takes each requested move through its phases, and gives the nodes their transfers.

The records of a group are written in the order of its names, and the first failed write stops the
others. The first volume therefore decides for all of them, even across a change of leader.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from cluster.client import pods as pod_requests
from cluster.controllers import pods as pod_states
from cluster.controllers import removal
from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.node_fit import NodeFit
from cluster.controllers.storage.local_volumes import is_allowed
from cluster.controllers.storage.moves import planning
from cluster.controllers.storage.moves.planning import Group
from cluster.controllers.storage.provisioner import CLASSES
from cluster.controllers.storage.volume_protection import (
    CLAIMS,
    VOLUMES,
    claim_of,
    claims_of,
    lasting_volumes_of,
)
from cluster.machinery import local_volumes, meta, volume_matching, volume_moves
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError
from cluster.machinery.volume_moves import Move, Phase, Request, Transfer

log = logging.getLogger(__name__)

_ALL = "volumes"
"""The only key, because the moves compete for the same nodes."""
_ACTIVE, _STALE = "active", "stale"
_LOOK_S = 1.0
_EVENTS = {
    Phase.WAITING: ("Warning", "VolumeMoveWaiting"),
    Phase.COPYING: ("Normal", "VolumeCopying"),
    Phase.STOPPING: ("Normal", "VolumeStopping"),
    Phase.MOVED: ("Normal", "VolumeMoved"),
    Phase.FAILED: ("Warning", "VolumeMoveFailed"),
}
Nodes = Mapping[str, Object]
"""The Nodes by hostname."""


class VolumeMover(Controller):
    name = "local-volume-mover"
    account = "local-volume-mover"
    workers = 1

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._volumes = self.informers.indexed(VOLUMES, "moves", _index)
        self._pods = self.informers.indexed("pods", "claim", claims_of)
        self._claims = self.informers.of(CLAIMS)
        self._nodes = self.informers.of("nodes")
        self._fit: NodeFit | None = None
        """Built at most once per reconciliation."""

    def watches(self) -> Sequence[Watch]:
        unwatched = (CLAIMS, CLASSES, "namespaces")  # A waiting move polls.
        return [
            Watch(VOLUMES, lambda volume: [_ALL] if _index(volume) else ()),
            Watch("nodes", self._keys_of_node),
            Watch("pods", self._keys_of_pod),
            *(Watch(resource, lambda _obj: ()) for resource in unwatched),
        ]

    def _keys_of_node(self, node: Object) -> Iterable[str]:
        has_transfers = volume_moves.TRANSFERS in (node["metadata"].get("annotations") or {})
        hostname = local_volumes.hostname(node)
        return (
            [_ALL]
            if has_transfers or self._volumes.by_index("moves", f"{_STALE}:{hostname}")
            else ()
        )

    def _keys_of_pod(self, pod: Object) -> Iterable[str]:
        return [_ALL] if claims_of(pod) and self._volumes.by_index("moves", _ACTIVE) else ()

    async def reconcile(self, _key: str) -> Result | None:
        nodes = {local_volumes.hostname(node): node for node in self._nodes.list()}
        self._fit = None
        active = sorted(self._volumes.by_index("moves", _ACTIVE), key=meta.name)
        handled: set[str] = set()
        # Running moves come first, so that no volume leaves a group before the group has finished.
        for volume in sorted(active, key=lambda each: not volume_moves.move_of(each).is_running):
            if meta.name(volume) not in handled:
                handled |= await self._handle(volume, nodes, handled)
        for volume in self._volumes.by_index("moves", _STALE):
            if (
                meta.name(volume) not in handled
                or volume_moves.move_of(volume).phase == Phase.WAITING
            ):
                await self._forget_discarded(volume, nodes)
        await self._assign_transfers(nodes)
        self._fit = None
        return Result(_LOOK_S) if active else None

    async def _handle(self, volume: Object, nodes: Nodes, handled: set[str]) -> set[str]:
        """Take the next step of a volume's group, and return the names of its volumes."""
        move = volume_moves.move_of(volume)
        members = [each for name in move.group if (each := self._volumes.get(name))]
        group = self._group([volume, *members] if move.is_running else [volume])
        try:
            if move.is_running:
                await self._advance(move, group, nodes)
            elif handled.isdisjoint(group.names):
                await self._begin(group, nodes)
        except ApiError as error:  # One volume must not hold up the others.
            level = logging.DEBUG if error.code in (404, 409) else logging.WARNING
            log.log(level, "failed to update the move of %s: %s", meta.name(volume), error)
        return set(group.names)

    def _group(self, first: Sequence[Object]) -> Group:
        """Add the local volumes that pods use together with these, directly or indirectly."""
        volumes = {meta.name(volume): volume for volume in first}
        others: dict[str, Object] = {}
        pods: dict[str, Object] = {}
        pending = [*first]
        while pending:
            for pod in self._pods_of(pending.pop()):
                pods[meta.key(pod)] = pod
                for volume in lasting_volumes_of(pod, self.informers):
                    if planning.immobility(volume):
                        others[meta.name(volume)] = volume
                    elif meta.name(volume) not in volumes:
                        volumes[meta.name(volume)] = volume
                        pending.append(volume)
        ordered = [volumes[name] for name in sorted(volumes)]
        request = planning.merge_requests(filter(None, map(_valid_request, ordered)))
        return Group(ordered, [*pods.values()], [*others.values()], request)

    def _pods_of(self, volume: Object) -> list[Object]:
        claim = claim_of(volume, self._claims)
        pods = self._pods.by_index("claim", meta.key(claim)) if claim else ()
        return [pod for pod in pods if not pod_states.is_terminated(pod)]

    async def _begin(self, group: Group, nodes: Nodes) -> None:
        now_s = self.clock.wall()
        if problem := self._obstacle(group, nodes):
            await self._refuse(group, Phase.FAILED, problem)
            return
        assert group.request is not None
        previous = volume_moves.move_of(group.volumes[0])
        if group.request.is_drain and now_s < planning.retry_at_s(previous, group.request):
            return
        fit = self._node_fit(nodes)
        target, problem = planning.choose_target(
            group, [*nodes.values()], fit, lambda node: self._allows(group, node)
        )
        if target is None:
            await self._refuse(group, Phase.WAITING, problem)
            return
        fit.reserve(meta.name(target), group.pods)
        move = Move(
            id=f"{self.context.seams.randomness.getrandbits(48):012x}",
            source=local_volumes.node_of(group.volumes[0]),
            target=local_volumes.hostname(target),
            group=group.names,
        )
        for volume in group.volumes:
            record = planning.begun(volume_moves.move_of(volume), move, now_s)
            await self._write(volume, record, group.request.reason)

    def _obstacle(self, group: Group, nodes: Nodes) -> str:
        """Say why a request is refused, or return ""."""
        for volume in group.volumes:
            try:
                volume_moves.request_of(volume)
            except ValueError as error:
                return f"the annotation {volume_moves.REQUEST} is invalid: {error}"
            if problem := planning.immobility(volume):
                return problem
            if local_volumes.is_ephemeral(claim_of(volume, self._claims)):
                return "an ephemeral volume is deleted with its pod"
        source, *others = sorted({local_volumes.node_of(volume) for volume in group.volumes})
        if others:
            return f"one pod uses volumes on both {source} and {others[0]}"
        if source not in nodes:
            return f"its node {source} does not exist"
        if group.request is not None and group.request.target == meta.name(nodes[source]):
            return f"it is already on {source}"
        if not meta.condition_is(nodes[source], "Ready"):
            return f"its node {source} is not ready"
        if not volume_moves.can_transfer(nodes[source]):
            return f"{source} is simulated or runs an older release"
        return ""

    def _allows(self, group: Group, node: Object) -> bool:
        classes = self.informers.of(CLASSES)
        names = map(volume_matching.class_of, group.volumes)
        return all(is_allowed(node, classes.get(name) or {}) for name in names)

    def _node_fit(self, nodes: Nodes) -> NodeFit:
        """Describe the nodes as they will be once the running moves have finished."""
        if self._fit is None:
            namespaces = self.informers.of("namespaces").list()
            self._fit = NodeFit(nodes.values(), self._pods.list(), namespaces)
            arriving: dict[str, tuple[Object, Object]] = {}
            for volume in self._volumes.by_index("moves", _ACTIVE):
                if target := nodes.get(volume_moves.target_of(volume)):
                    arriving |= {meta.key(pod): (target, pod) for pod in self._pods_of(volume)}
            for target, pod in arriving.values():
                self._fit.reserve(meta.name(target), [pod])
        return self._fit

    async def _refuse(self, group: Group, phase: Phase, message: str) -> None:
        for volume in filter(volume_moves.has_request, group.volumes):
            previous = volume_moves.move_of(volume)
            record = replace(previous, phase=phase, message=message, is_cancelled=False)
            await self._write(volume, record)

    async def _advance(self, move: Move, group: Group, nodes: Nodes) -> None:
        now_s = self.clock.wall()
        members = [each for each in group.volumes if _is_member(each, move)]
        records = {meta.name(volume): volume_moves.move_of(volume) for volume in members}
        first = next(record for record in records.values() if record.id == move.id)
        if first.phase == Phase.COPYING:  # The beginning may have been interrupted.
            for volume in members:
                previous = records[meta.name(volume)]
                if previous.id != move.id and not previous.is_running:
                    await self._write(volume, planning.begun(previous, first, now_s))
                    return
        phase, message = first.phase, first.message
        is_cancelled = first.is_cancelled
        if first.is_running:
            source, target = nodes.get(move.source), nodes.get(move.target)
            phase, message = planning.next_phase(first, group, source, target, now_s)
            is_cancelled = phase == Phase.FAILED and group.request is None and source is not None
        # The scheduler must have stopped placing pods before any pod is evicted.
        if phase == Phase.STOPPING and all(each.phase == phase for each in records.values()):
            message = await self._stop_pods(group, nodes.get(move.source))
        for volume in members:
            record = records[meta.name(volume)]
            if record.id == move.id and record.is_running:
                changed = planning.in_phase(record, phase, message, now_s)
                await self._write(volume, replace(changed, is_cancelled=is_cancelled))

    async def _stop_pods(self, group: Group, source: Object | None) -> str:
        """Evict the group's pods from the source. Return why one of them still runs, or ""."""
        assert group.request is not None
        message = ""
        for pod in filter(pod_states.is_active, group.pods):
            if source is not None and pod_states.node_name(pod) == meta.name(source):
                message = await self._stop_pod(pod, group.request) or message
        return message

    async def _stop_pod(self, pod: Object, request: Request) -> str:
        now_s = self.clock.wall()
        is_overdue = planning.is_overdue(request, now_s)
        if planning.is_bare(pod) and not request.deletes_pods and not is_overdue:
            return f"waiting for pod {meta.key(pod)}, which nothing would recreate"
        name, namespace, uid = meta.name(pod), meta.namespace(pod), pod["metadata"]["uid"]
        grace_s = pod["spec"].get("terminationGracePeriodSeconds", 30)
        if request.deadline_s:  # The last pass needs time too.
            grace_s = int(min(grace_s, max(1.0, (request.deadline_s - now_s) / 2)))
        options = {"gracePeriodSeconds": grace_s, "preconditions": {"uid": uid}}
        try:
            await pod_requests.evict(self.client, name, namespace, options)
            log.info("evicted pod %s: its volume is moving", meta.key(pod))
        except ApiError as refusal:
            if refusal.code in (404, 409):
                return ""
            if not is_overdue:
                return f"waiting for the eviction of pod {meta.key(pod)}: {refusal}"
            await self.client.delete("pods", name, namespace, grace_period_s=grace_s, uid=uid)
            removal.log_deletion("pods", meta.key(pod), "its volume must move before a deadline")
        return ""

    async def _write(self, volume: Object, move: Move, reason: str = "") -> None:
        """Store a volume's record, unless the volume has changed since it was cached."""
        previous = volume_moves.move_of(volume)
        annotations: dict[str, str | None] = {volume_moves.MOVE: volume_moves.encode(move)}
        is_over = move.phase in (Phase.MOVED, Phase.FAILED)
        if is_over and volume_moves.has_request(volume):
            annotations[volume_moves.REQUEST] = None
        elif move == previous:
            return
        version = volume["metadata"]["resourceVersion"]
        patch: Object = {"metadata": {"annotations": annotations, "resourceVersion": version}}
        if move.phase == Phase.MOVED:
            patch["spec"] = {"nodeAffinity": local_volumes.affinity_to(move.target)}
        await self.client.patch(VOLUMES, meta.name(volume), patch)
        if move.phase != previous.phase or is_over:
            self._announce(volume, move, reason)

    def _announce(self, volume: Object, move: Move, reason: str) -> None:
        text = {
            Phase.WAITING: f"cannot move yet: {move.message}",
            Phase.COPYING: f"copying from {move.source} to {move.target}: {reason or 'requested'}",
            Phase.STOPPING: f"stopping its pods, to finish the copy to {move.target}",
            Phase.MOVED: f"moved from {move.source} to {move.target}",
            Phase.FAILED: f"failed to move: {move.message}",
        }[move.phase]
        claim = claim_of(volume, self._claims)
        owner = f" of the claim {meta.key(claim)}" if claim else ""
        log.info("volume %s%s: %s", meta.name(volume), owner, text)
        self.events.event(claim or volume, *_EVENTS[move.phase], text)

    async def _forget_discarded(self, volume: Object, nodes: Nodes) -> None:
        move = planning.without_discarded(volume, nodes)
        if move != volume_moves.move_of(volume):
            version = volume["metadata"]["resourceVersion"]
            annotations = {volume_moves.MOVE: volume_moves.encode(move)}
            metadata = {"annotations": annotations, "resourceVersion": version}
            await self._patch_unless_changed(VOLUMES, volume, metadata)

    async def _assign_transfers(self, nodes: Nodes) -> None:
        by_hostname: dict[str, dict[str, Transfer]] = defaultdict(dict)
        volumes = (
            *self._volumes.by_index("moves", _ACTIVE),
            *self._volumes.by_index("moves", _STALE),
        )
        for volume in filter(local_volumes.is_local, volumes):
            for hostname, transfer in planning.transfers(volume, nodes, self.clock.wall()).items():
                by_hostname[hostname][local_volumes.handle_of(volume)] = transfer
        for hostname, node in nodes.items():
            transfers = by_hostname.get(hostname) if volume_moves.can_transfer(node) else None
            text = volume_moves.encode_all(transfers) if transfers else None
            if text != (node["metadata"].get("annotations") or {}).get(volume_moves.TRANSFERS):
                metadata = {"annotations": {volume_moves.TRANSFERS: text}}
                await self._patch_unless_changed("nodes", node, metadata)

    async def _patch_unless_changed(self, resource: str, obj: Object, metadata: Object) -> None:
        try:
            await self.client.patch(resource, meta.name(obj), {"metadata": metadata})
        except ApiError as error:
            if error.code not in (404, 409):  # Otherwise the change causes another reconciliation.
                raise


def _is_member(volume: Object, move: Move) -> bool:
    return meta.name(volume) in move.group or volume_moves.move_of(volume).id == move.id


def _index(volume: Object) -> list[str]:
    move = volume_moves.move_of(volume)
    values = [_ACTIVE] if move.is_running or volume_moves.has_request(volume) else []
    if move.stale_copies and local_volumes.is_local(volume):
        # Copies are kept while the volume's own node is not ready.
        hostnames = {*move.stale_copies, local_volumes.node_of(volume)}
        values += [_STALE, *(f"{_STALE}:{hostname}" for hostname in hostnames)]
    return values


def _valid_request(volume: Object) -> Request | None:
    try:
        return volume_moves.request_of(volume)
    except ValueError:
        return None
