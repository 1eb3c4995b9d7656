"""Adds nodes to a running cluster, removes them, and sets their labels and taints.

Changing the nodes changes the cluster's plan. As in an upgrade, a new supervisor takes over with
the new plan and restarts the components whose settings differ. Pods keep running.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator, Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from actors import added, control
from actors.control import messages
from actors.errors import ActorError
from actors.placement import Machine, find
from cluster import compose
from cluster.client import Client, pods
from cluster.compose import MAX_NODES, ClusterSpec
from cluster.compose.node_options import Label, Taint
from cluster.kubelet.host import node_object
from cluster.lifecycle import installation, intents, rolling_restart, startup, upgrade
from cluster.lifecycle.api_client import with_api
from cluster.lifecycle.deadline import Deadline
from cluster.lifecycle.directory import clusters, host_records, key_files, state
from cluster.lifecycle.errors import HostDown, InvalidRequest, NotReady
from cluster.lifecycle.hosts import host_cleanup, ranges, shared_hosts
from cluster.lifecycle.intents import Intent, Operation
from cluster.lifecycle.nodes.simulated_nodes import POLL_S
from cluster.lifecycle.progress import Progress
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

_CONFLICT_RETRIES = 20


def add(
    name: str,
    count: int,
    labels: Sequence[Label],
    taints: Sequence[Taint],
    wait_s: float,
    progress: Progress,
) -> list[str]:
    """Add `count` nodes to a running cluster, and return their names."""
    with _changing(name, wait_s, progress) as (current, deadline):
        if removal := intents.find(current.folder, Operation.REMOVE_NODES):
            raise removal.refusal(name)
        pending = intents.find(current.folder, Operation.ADD_NODES)
        if pending and len(pending.details["nodes"]) != count:
            raise pending.refusal(name)
        old = _before(current, pending)
        new = with_nodes(old, count)
        names = [node for node in new.node_names if node not in old.node_names]
        check_targets([*labels, *taints], names)
        if pending:
            labels = [*(Label(**each) for each in pending.details["labels"]), *labels]
            taints = [*(Taint(**each) for each in pending.details["taints"]), *taints]
        details = _details(old, names) | {
            "labels": [asdict(each) for each in labels],
            "taints": [asdict(each) for each in taints],
        }
        with _recorded(old.folder, Intent(Operation.ADD_NODES, f"nodes add {count}", details)):
            with progress.step(f"Adding {', '.join(names)}"):
                # The Nodes come first, so that no pod is scheduled before the taints are set.
                configure(new, names, labels, taints)
                changed = _apply(old, new, deadline, force=False)
            _restart(new, changed, deadline, progress)
    return names


def removable(cluster: ClusterSpec) -> list[str]:
    """Return the cluster's real nodes, including those whose removal is unfinished."""
    return _before(cluster, intents.find(cluster.folder, Operation.REMOVE_NODES)).node_names


def remove(
    name: str, names: Sequence[str], wait_s: float, progress: Progress, *, force: bool = False
) -> None:
    """Drain the nodes, then stop and delete them."""
    with _changing(name, wait_s, progress) as (current, deadline):
        pending = intents.find(current.folder, Operation.REMOVE_NODES)
        if pending and set(pending.details["nodes"]) != set(names):
            raise pending.refusal(name)
        old = _before(current, pending)
        new = without_nodes(old, names)
        command = f"nodes remove {' '.join(names)}{' --force' * force}"
        if not force and set(names) <= set(current.node_names):
            try:
                with (
                    intents.running(old.folder, Intent(Operation.DRAIN, command)),
                    progress.step(f"Draining {', '.join(names)}"),
                ):
                    with_api(old, lambda client: _drain(client, names, deadline))
            except KeyboardInterrupt:
                progress.warn("the nodes stay cordoned: repeat the command, or `kubectl uncordon`")
                raise
            finally:  # Like `kubectl drain`, this step may be abandoned.
                intents.discard(old.folder, Operation.DRAIN)
        with _recorded(old.folder, Intent(Operation.REMOVE_NODES, command, _details(old, names))):
            with progress.step(f"Removing {', '.join(names)}"):
                changed = _apply(old, new, deadline, force=force)
                with_api(new, lambda client: _delete(client, names))
            if intents.find(old.folder, Operation.ADD_NODES):  # This removal supersedes it.
                changed = [*startup.components(old.folder)]
            _restart(new, changed, deadline, progress)
            intents.discard(old.folder, Operation.ADD_NODES, Operation.DRAIN)
    for node in names:
        if any((volumes := Path(old.node_folder(node), "local-volumes")).glob("*")):
            progress.say(f"The volumes in {volumes} are kept, for the next node of this name.")


@contextlib.contextmanager
def _recorded(directory: str, intent: Intent) -> Iterator[None]:
    """Record a change of nodes. If its first run is refused, it is not left as unfinished."""
    is_first = intents.find(directory, Operation(intent.operation)) is None
    try:
        with intents.running(directory, intent):
            yield
    except HostDown:
        if is_first:
            intents.discard(directory, intent.operation)
        raise


def _details(old: ClusterSpec, names: Sequence[str]) -> dict[str, Any]:
    return {"nodes": [*names], "before": {"nodes": old.nodes, "removed_nodes": old.removed_nodes}}


def _before(cluster: ClusterSpec, pending: Intent | None) -> ClusterSpec:
    """Return the spec with the nodes that it had before an interrupted change."""
    return replace(cluster, **pending.details["before"]) if pending else cluster


def with_nodes(cluster: ClusterSpec, count: int) -> ClusterSpec:
    """Return the cluster spec with `count` more nodes, which get the lowest free numbers."""
    if cluster.nodes + count > MAX_NODES:
        text = f"failed to add {count} nodes to {cluster.nodes}: the limit is {MAX_NODES}"
        raise InvalidRequest(text, hint="`raykube nodes simulate` has room for more")
    gaps = sorted(cluster.removed_nodes)[count:]
    new = replace(cluster, nodes=cluster.nodes + count, removed_nodes=gaps)
    ranges.check_room(new)
    return new


def without_nodes(cluster: ClusterSpec, names: Collection[str]) -> ClusterSpec:
    """Return the cluster spec without these nodes and their mounts.

    Other nodes keep their numbers.
    """
    for mapping in cluster.port_mappings:
        if mapping.node in names:
            text = f"failed to remove {mapping.node}: port {mapping.host_port} is published from it"
            hint = "`raykube stop`, then `raykube up --publish ...` with another node"
            raise InvalidRequest(text, hint=hint)
    kept = [index for index in cluster.node_indices if f"node-{index}" not in names]
    return replace(
        cluster,
        nodes=len(kept),
        removed_nodes=sorted(set(range(max(kept, default=0))) - set(kept)),
        mounts=[mount for mount in cluster.mounts if mount["node"] not in names],
    )


def check_targets(options: Sequence[Any], nodes: Sequence[str]) -> None:
    """Raise LifecycleError if an option's `@NODE` is not one of these nodes."""
    for option in options:
        if option.node and option.node not in nodes:
            hint = f"use one of: {', '.join(nodes)}" if nodes else "the cluster has no nodes"
            raise InvalidRequest(f"@{option.node} matches no node", hint=hint)


@contextlib.contextmanager
def _changing(
    name: str, wait_s: float, progress: Progress
) -> Iterator[tuple[ClusterSpec, Deadline]]:
    """Yield a running cluster's spec while holding a lock against concurrent changes."""
    with intents.exclusive(clusters.load(name).folder, progress):
        cluster = clusters.load(name)
        state.require_running(cluster, f"`raykube start --name {name}` starts it")
        if cluster.grows:
            text = f"the nodes of cluster {name} follow its Ray cluster (--nodes auto, --max-nodes)"
            raise InvalidRequest(text, hint="add or remove a host in Ray instead")
        installation.check_same_environment(cluster)
        yield cluster, Deadline(wait_s)


def _apply(old: ClusterSpec, new: ClusterSpec, deadline: Deadline, *, force: bool) -> list[str]:
    """Apply the new cluster spec, and return the existing actors whose settings have changed."""
    with upgrade.connected(old) as hosts:
        before = compose.plan(old, hosts.used, key_files.read(old, hosts.used))
        present = [host for host in hosts.used if not host.away]
        for node in compose.layout(new, hosts.used).nodes:
            if node.name not in old.node_names and node.machine.away:
                text = f"failed to add {node.name}: its host {node.machine.address} is down"
                raise HostDown(text, hint="start Ray on that host, then try again")
        removed = [node for node in before.layout.nodes if node.name not in new.node_names]
        for node in removed:
            if node.machine.away and not force:
                hint = "--force removes the node, and leaves its pods on that host"
                raise HostDown(f"failed to remove {node.name}: its host is down", hint=hint)
        for node in removed:
            _stop(old, node.name, find(node.machine, present), force=force)
        if new.ports:
            new = shared_hosts.with_ports(new, hosts.used, is_new=False)
        after = upgrade.replace_supervisor(new, hosts, deadline)
    former = {actor.name: actor.components for actor in before.actors}
    return [a.name for a in after.actors if former.get(a.name, a.components) != a.components]


def _stop(cluster: ClusterSpec, node: str, host: Machine | None, *, force: bool) -> None:
    from actors.hosts import ray as ray_host
    from actors.hosts import ray_reservations

    if node in startup.components(cluster.folder):
        with contextlib.suppress(ActorError) if force else contextlib.nullcontext():
            request = messages.Remove(node)
            control.call(cluster.folder, request, timeout_s=rolling_restart.RESTART_S)
    ray_host.end_actor(cluster.name, node)  # It may have lost its supervisor.
    added.drop(cluster.folder, node)
    for end_pods in (host_cleanup.halt_pods, host_cleanup.end_pods) if host else ():
        assert host is not None
        ray_host.ask(host, f"{host_cleanup.__name__}:{end_pods.__name__}", cluster.folder, [node])
    if cluster.share_resources:
        ray_reservations.release_all(cluster.name, node)


def _restart(
    cluster: ClusterSpec, changed: Collection[str], deadline: Deadline, progress: Progress
) -> None:
    startup.wait_ready(cluster, deadline, progress)
    rolling_restart.restart_all(cluster, changed, deadline, progress)


def configure(
    cluster: ClusterSpec, names: Collection[str], labels: Sequence[Label], taints: Sequence[Taint]
) -> None:
    """Set labels and taints as the administrator, since a kubelet may not set all of them."""
    hosts = [each.machine for each in host_records.recall(cluster.folder) if not each.came_later]
    placed = zip(cluster.node_indices, compose.layout(cluster, hosts).nodes, strict=True)
    targets = {each.node for each in labels} | {each.node for each in taints}
    blanks = [
        node_object.node(
            node.name,
            {},
            cluster.pod_range(index),
            external_ip=node.address if cluster.has_external_cloud else "",
        )
        for index, node in placed
        if node.name in names and targets & {"", node.name}
    ]

    async def work(client: Client) -> None:
        for blank in blanks:
            await _write(client, blank, labels, taints)

    with_api(cluster, work)


async def _write(
    client: Client, blank: Object, labels: Sequence[Label], taints: Sequence[Taint]
) -> None:
    for attempts_left in reversed(range(_CONFLICT_RETRIES)):
        found = await client.find("nodes", meta.name(blank))
        try:
            write = client.update if found else client.create
            await write("nodes", configured(found or blank, labels, taints))
            return
        except ApiError as error:
            if error.code != 409 or not attempts_left:
                raise


def configured(node: Object, labels: Sequence[Label], taints: Sequence[Taint]) -> Object:
    """Return the Node with the labels and taints that apply to it."""
    targets = ("", meta.name(node))
    own = {each.key: each.value for each in labels if each.node in targets}
    by_key = {(each["key"], each["effect"]): each for each in node["spec"].get("taints") or ()}
    for each in taints:
        if each.node in targets:
            taint = {"key": each.key, "value": each.value, "effect": each.effect}
            by_key[each.key, each.effect] = taint
    metadata = node["metadata"] | {"labels": (node["metadata"].get("labels") or {}) | own}
    return node | {"metadata": metadata, "spec": node["spec"] | {"taints": [*by_key.values()]}}


async def _drain(client: Client, names: Sequence[str], deadline: Deadline) -> None:
    """Cordon the nodes and evict their pods, within the pods' disruption budgets."""
    for node in names:
        if await client.find("nodes", node):
            await client.patch("nodes", node, {"spec": {"unschedulable": True}})
    while remaining := [pod for pod in await _pods_on(client, names) if pods.must_be_evicted(pod)]:
        reasons = [f"\n  {meta.key(pod)}: {await _evict(client, pod)}" for pod in remaining]
        if deadline.left_s() == 0:
            raise NotReady(
                f"failed to drain {', '.join(names)} in time:{''.join(reasons[:10])}",
                hint="the nodes stay cordoned: use a longer --wait, --force, or `kubectl uncordon`",
            )
        await client.seams.clock.sleep(POLL_S)


async def _pods_on(client: Client, names: Sequence[str]) -> list[Object]:
    pages = [await client.list("pods", field_selector=f"spec.nodeName={node}") for node in names]
    return [pod for page in pages for pod in page["items"]]


async def _evict(client: Client, pod: Object) -> str:
    """Request a pod's eviction, and return the reason why the pod may still exist."""
    if not pod["metadata"].get("deletionTimestamp"):
        try:
            await pods.evict(client, meta.name(pod), meta.namespace(pod))
        except ApiError as error:
            return str(error)
    return "terminating"


async def _delete(client: Client, names: Sequence[str]) -> None:
    """Delete the Nodes, then the remaining pods, whose processes have been stopped."""
    for node in names:
        if await client.find("nodes", node):
            await client.delete("nodes", node)
    for pod in await _pods_on(client, names):
        await pods.remove_now(client, pod)
