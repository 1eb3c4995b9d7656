"""Lists a cluster's local volumes, and moves them by asking its controller."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from actors.placement import has_spot_label
from cluster.client import Client, ClientError
from cluster.controllers.pods import is_active, node_name
from cluster.controllers.storage.moves.planning import immobility, is_bare
from cluster.controllers.storage.volume_protection import CLAIMS, VOLUMES, claims_of
from cluster.lifecycle.errors import InvalidRequest, LifecycleError, NotReady
from cluster.lifecycle.progress import Progress
from cluster.machinery import local_volumes, meta, shared_volumes, volume_moves
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError
from cluster.machinery.volume_moves import Phase, Request, State

_POLL_S = 0.25
_KUBECTL_KINDS = ("pvc", "persistentvolumeclaim", "pv", "persistentvolume")
_MB = 10**6
_NAMES_MAX = 5


@dataclass(frozen=True)
class LocalVolume:
    name: str
    claim: str
    """The claim as NAMESPACE/NAME, or "" if the volume has none."""
    size: str
    node: str
    is_on_spot_host: bool
    is_shared: bool
    state: str
    """Available, Moving, Unrestored, Unreachable (its node is not ready) or Lost (it is gone)."""
    detail: str
    partial_copies: tuple[str, ...]
    """The nodes that keep what an interrupted move has copied."""

    @property
    def label(self) -> str:
        return self.claim or self.name


async def list_all(client: Client) -> list[LocalVolume]:
    """Describe the volumes that are on a host's own disk."""
    volumes = [*filter(shared_volumes.is_on_a_host, (await client.list(VOLUMES))["items"])]
    nodes = await list_nodes(client) if volumes else {}
    return sorted((describe(volume, nodes) for volume in volumes), key=lambda each: each.label)


def hostname_of(volume: Object, nodes: Mapping[str, Object]) -> str:
    """Return a volume's node. For a shared volume, that is any node of its host."""
    if not shared_volumes.is_shared(volume):
        return local_volumes.node_of(volume)
    host = shared_volumes.location_of(volume).directory_id
    names = [name for name, node in nodes.items() if shared_volumes.host_of(node) == host]

    def preference(name: str) -> tuple[bool, bool, str]:
        # Hosts with a shared home have the same volumes, so the drain of one endangers nothing.
        is_cordoned = bool(nodes[name]["spec"].get("unschedulable"))
        return not meta.condition_is(nodes[name], "Ready"), is_cordoned, name

    names.sort(key=preference)
    return names[0] if names else f"the host of {shared_volumes.creator_of(volume)}"


async def list_nodes(client: Client) -> dict[str, Object]:
    page = await client.list("nodes", label_selector="!raykube.dev/fleet")
    return {local_volumes.hostname(node): node for node in page["items"]}


def describe(volume: Object, nodes: Mapping[str, Object]) -> LocalVolume:
    """Summarize a local volume. `nodes` has the Nodes by hostname."""
    hostname = hostname_of(volume, nodes)
    move = volume_moves.move_of(volume)
    node = nodes.get(hostname)
    detail = f"the last move failed: {move.message}" if move.phase == Phase.FAILED else ""
    if move.is_cancelled:
        detail = "the last move was cancelled"
    if shared_volumes.is_shared(volume):
        detail = "shared by the nodes of its host, and cannot move"
    if local_volumes.awaits_restore(volume):
        state, detail = "Unrestored", "its pods wait for `raykube volumes restore`"
    elif move.is_running or volume_moves.has_request(volume):
        state, detail = "Moving", _progress(volume, nodes.get(move.target))
    elif node is None:
        state = "Lost"
    else:
        state = "Available" if meta.condition_is(node, "Ready") else "Unreachable"
    return LocalVolume(
        name=meta.name(volume),
        claim=_claim_key(volume),
        size=volume["spec"]["capacity"]["storage"],
        node=hostname,
        is_on_spot_host=has_spot_label((node["metadata"].get("labels") or {}) if node else {}),
        is_shared=shared_volumes.is_shared(volume),
        state=state,
        detail=detail,
        partial_copies=(move.target,) if move.target in move.stale_copies else (),
    )


def _claim_key(volume: Object) -> str:
    reference = volume["spec"].get("claimRef")
    is_bound = (volume.get("status") or {}).get("phase") == "Bound"
    return f"{reference['namespace']}/{reference['name']}" if reference and is_bound else ""


def _progress(volume: Object, target: Object | None) -> str:
    move = volume_moves.move_of(volume)
    if not move.is_running:
        is_explained = move.message and move.phase in (Phase.WAITING, Phase.FAILED)
        return move.message if is_explained else "waiting for the controller"
    if move.message:
        return f"to {move.target}: {move.message}"
    if move.phase == Phase.STOPPING:
        return f"to {move.target}: stopping its pods, and copying the rest"
    report = (
        volume_moves.reports_of(target).get(local_volumes.handle_of(volume)) if target else None
    )
    if report is None or report.id != move.id or not report.total_bytes:
        return f"to {move.target}: copying"
    if report.state != State.COPYING:
        return f"to {move.target}: copied {report.total_bytes / _MB:.0f} MB"
    done = f"{report.copied_bytes / _MB:.0f} of {report.total_bytes / _MB:.0f} MB"
    return f"to {move.target}: copied {done}"


async def select(client: Client, names: Sequence[str], namespace: str, node: str) -> list[Object]:
    """Return the PersistentVolumes of these claims or volume names, and those on `node`."""
    volumes = [await _find(client, name, namespace) for name in names]
    if node:
        hostname = local_volumes.hostname(await _node(client, node))
        for volume in (await client.list(VOLUMES))["items"]:
            if immobility(volume) or local_volumes.node_of(volume) != hostname:
                continue
            claim_namespace, claim_name = meta.split_key(_claim_key(volume))
            claim = await client.find(CLAIMS, claim_name, claim_namespace) if claim_name else None
            if not local_volumes.is_ephemeral(claim):
                volumes.append(volume)
    return [*{meta.name(volume): volume for volume in volumes}.values()]


async def _find(client: Client, name: str, namespace: str) -> Object:
    prefix = ""
    if "/" in name:
        prefix, _, name = name.partition("/")
        namespace = prefix
    hint = "`raykube volumes list` shows the claims with local volumes"
    if not local_volumes.is_handle(name) or not local_volumes.is_handle(namespace):
        raise InvalidRequest(f"{namespace}/{name} is not the name of a claim", hint=hint)
    claim = await client.find(CLAIMS, name, namespace)
    if claim is not None and not claim["spec"].get("volumeName"):
        raise InvalidRequest(f"the claim {namespace}/{name} has no volume yet", hint=hint)
    volume = await client.find(VOLUMES, claim["spec"]["volumeName"] if claim else name)
    if volume is None:
        if prefix.removesuffix("s") in _KUBECTL_KINDS:
            hint = f"{prefix}/ is read as a namespace: write {name} or NAMESPACE/{name}"
        raise InvalidRequest(f"there is no claim {name} in the namespace {namespace}", hint=hint)
    if problem := immobility(volume):
        raise InvalidRequest(f"{name} cannot move: {problem}", hint=hint)
    return volume


async def _node(client: Client, name: str) -> Object:
    node = await client.find("nodes", name) if local_volumes.is_handle(name) else None
    if node is None:
        raise InvalidRequest(f"there is no node {name}", hint="see `kubectl get nodes`")
    return node


async def move(
    client: Client, volumes: Sequence[Object], request: Request, wait_s: float, progress: Progress
) -> None:
    """Request the moves, and wait for them unless `wait_s` is 0. Raises LifecycleError."""
    if request.target:
        target = local_volumes.hostname(await _node(client, request.target))
        for volume in volumes:
            if local_volumes.node_of(volume) == target:
                progress.say(f"{label_of(volume)} is already on {request.target}.")
        volumes = [volume for volume in volumes if local_volumes.node_of(volume) != target]
    for volume in volumes:
        await _check(client, volume, request)
    for volume in volumes:
        if not _is_draining(volume):
            await _set_request(client, volume, volume_moves.encode(request))
    if not wait_s:
        return
    deadline_s = time.monotonic() + wait_s
    failures = []
    for volume in volumes:
        try:
            with progress.step(f"Moving {label_of(volume)} from {local_volumes.node_of(volume)}"):
                node = await _wait(client, volume, deadline_s, progress)
            progress.say(f"{label_of(volume)} is on {node}.")
        except LifecycleError as error:
            failures.append(error)
    if failures:
        text = "\n".join(map(str, failures))
        raise type(failures[0])(text, hint=failures[0].hint)


async def _check(client: Client, volume: Object, request: Request) -> None:
    running_target = volume_moves.target_of(volume)
    if request.target and running_target not in ("", request.target):
        text = f"{label_of(volume)} is already moving to {running_target}"
        raise InvalidRequest(text, hint="wait for that move, or stop it with --cancel")
    if request.target and not running_target and _is_draining(volume):
        text = f"{label_of(volume)} is leaving a draining host, for the first suitable node"
        raise InvalidRequest(text, hint="move it again afterwards")
    key = _claim_key(volume)
    if request.deletes_pods or not key:
        return
    for pod in (await client.list("pods", meta.split_key(key)[0]))["items"]:
        if key in claims_of(pod) and is_active(pod) and node_name(pod) and is_bare(pod):
            raise InvalidRequest(
                f"the pod {meta.key(pod)} uses {key}, and no controller would recreate it",
                hint="stop the pod first, or pass --delete-pods and create it again afterwards",
            )


async def _wait(client: Client, original: Object, deadline_s: float, progress: Progress) -> str:
    """Wait until a volume has left its node, and return the new one."""
    label, source = label_of(original), local_volumes.node_of(original)
    volume: Object | None = original
    detail = said = ""
    while True:
        with contextlib.suppress(ClientError):  # An API server may move during the same drain.
            volume = await client.find(VOLUMES, meta.name(original))
            if volume is None:
                raise LifecycleError(f"{label} was deleted during its move")
            record = volume_moves.move_of(volume)
            if local_volumes.node_of(volume) != source:
                return local_volumes.node_of(volume)
            if not record.is_running and not volume_moves.has_request(volume):
                cause = record.message if record.phase == Phase.FAILED else "it was cancelled"
                hint = "the claim still has its original volume: see `raykube volumes list`"
                raise LifecycleError(f"failed to move {label} from {source}: {cause}", hint=hint)
            target = await client.find("nodes", record.target) if record.is_running else None
            detail = _progress(volume, target)
            progress.detail(detail)
            # Without a terminal, nothing else would show why the command waits.
            if record.message and record.phase != Phase.FAILED and record.message != said:
                progress.say(f"{label}: {record.message}")
                said = record.message
        if time.monotonic() > deadline_s:
            assert volume is not None
            raise await _timeout(client, volume, detail)
        await asyncio.sleep(_POLL_S)


async def _timeout(client: Client, volume: Object, detail: str) -> NotReady:
    label = label_of(volume)
    if volume_moves.move_of(volume).is_running or _is_draining(volume):
        hint = "it continues: repeat the command to wait, or add --cancel"
        return NotReady(f"the move of {label} has not finished: {detail}", hint=hint)
    await _set_request(client, volume, None)  # It must not stop a pod days later.
    hint = "the request is withdrawn: add a node or make room, and repeat the command"
    return NotReady(f"the move of {label} has not begun: {detail}", hint=hint)


async def cancel(client: Client, volumes: Sequence[Object], progress: Progress) -> None:
    """Withdraw the requests of these volumes, and of those that move together with them."""
    for volume in volumes:
        if _is_draining(volume):
            raise InvalidRequest(f"{label_of(volume)} must move, because Ray is draining its host")
    for volume in volumes:
        record = volume_moves.move_of(volume)
        if not record.is_running and not volume_moves.has_request(volume):
            progress.say(f"{label_of(volume)} is not moving.")
            continue
        for name in record.group if record.is_running else [meta.name(volume)]:
            await _set_request(client, {"metadata": {"name": name}}, None)
        progress.say(f"Cancelling the move of {label_of(volume)}: see `raykube volumes list`.")


async def _set_request(client: Client, volume: Object, text: str | None) -> None:
    patch = {"metadata": {"annotations": {volume_moves.REQUEST: text}}}
    try:
        await client.patch(VOLUMES, meta.name(volume), patch)
    except ApiError as error:
        if error.code != 404:
            raise


def _is_draining(volume: Object) -> bool:
    try:
        return (volume_moves.request_of(volume) or Request()).is_drain
    except ValueError:
        return False


def label_of(volume: Object) -> str:
    return _claim_key(volume) or meta.name(volume)


def warnings(volumes: Sequence[LocalVolume], draining_nodes: Collection[str] = ()) -> list[str]:
    """Return the remarks of `raykube status` on volumes that are lost, moving or at risk."""
    remarks = []
    for node in sorted({each.node for each in volumes if each.state in ("Lost", "Unreachable")}):
        lost = [each for each in volumes if each.node == node and each.state != "Moving"]
        cause = "is gone" if lost[0].state == "Lost" else "is not ready"
        remark = (
            f"{node} {cause}, with the volumes of {_names(lost)}.\n"
            "  bring it back; if it is lost, restore a backup, or delete each claim and its pods "
            "to get empty volumes"
        )
        if holders := sorted({holder for each in lost for holder in each.partial_copies}):
            remark += (
                f". An incomplete copy is in local-volumes/ of {', '.join(holders)} until then"
            )
        remarks.append(remark)
    if doomed := [each for each in volumes if each.is_shared and each.node in draining_nodes]:
        remarks.append(
            f"The shared volumes of {_names(doomed)} cannot move, and will be lost with their "
            "draining host.\n  save them now with `raykube backups create`"
        )
    if unrestored := [each for each in volumes if each.state == "Unrestored"]:
        remarks.append(
            f"The volumes of {_names(unrestored)} have no data yet, so their pods wait.\n"
            "  run `raykube volumes restore` with --from REPOSITORY, or with --empty"
        )
    moving = [each for each in volumes if each.state == "Moving"]
    remarks += [
        f"Moving the volume of {each.label}: {each.detail}." for each in moving[:_NAMES_MAX]
    ]
    if len(moving) > _NAMES_MAX:
        remarks.append(
            f"{len(moving) - _NAMES_MAX} more volumes are moving: see `raykube volumes list`."
        )
    if exposed := [each for each in volumes if each.is_on_spot_host and each.state == "Available"]:
        remarks.append(
            f"On spot hosts: the volumes of {_names(exposed)}.\n"
            "  unless they are ReadWriteMany, they move during a preemption notice that is long "
            "enough; `raykube volumes move` moves them now"
        )
    return remarks


def _names(volumes: Sequence[LocalVolume]) -> str:
    names = ", ".join(each.label for each in volumes[:_NAMES_MAX])
    if len(volumes) <= _NAMES_MAX:
        return names
    return f"{names} and {len(volumes) - _NAMES_MAX} more (`raykube volumes list`)"
