"""Adds nodes to a running cluster, removes them, and sets their labels and taints.

Changing the nodes changes the cluster's plan. As in an upgrade, a new supervisor takes over with
the new plan and restarts the components whose settings differ. Pods keep running.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from actors import added, control, discovery, files
from actors.errors import ActorError
from actors.placement import Machine, find
from cluster import compose
from cluster.cli.errors import NOT_READY, STOPPED, USAGE, CommandError
from cluster.cli.progress import Progress
from cluster.client import Client, pods
from cluster.compose import MAX_NODES, ClusterSpec
from cluster.compose.node_options import Label, Taint
from cluster.kubelet.host import node_object
from cluster.lifecycle import rolling_restart, startup, upgrade
from cluster.lifecycle.directory import clusters, host_records, key_files, state
from cluster.lifecycle.hosts import host_cleanup, ranges, shared_hosts
from cluster.lifecycle.nodes.simulated_nodes import POLL_S, with_api
from cluster.lifecycle.startup import Deadline
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

_CONFLICT_RETRIES = 20


def add(
    name: str, count: int, labels: Sequence[Label], taints: Sequence[Taint], wait: float
) -> None:
    """Add `count` nodes to a running cluster, and print their names. Raises CommandError."""
    progress, deadline = Progress(), Deadline(wait)
    with _changing(name) as old:
        new = with_nodes(old, count)
        names = [node for node in new.node_names if node not in old.node_names]
        check_targets([*labels, *taints], names)
        with progress.step(f"Adding {', '.join(names)}"):
            # The Nodes come first, so that no pod is scheduled before the taints are set.
            configure(new, names, labels, taints)
            changed = _apply(old, new, deadline, force=False)
        _restart(new, changed, deadline, progress)
    print("\n".join(names))


def remove(name: str, names: Sequence[str], force: bool, wait: float) -> None:
    """Drain the nodes, then stop and delete them. Raises CommandError."""
    progress, deadline = Progress(), Deadline(wait)
    with _changing(name) as old:
        new = without_nodes(old, names)
        if not force:
            with progress.step(f"Draining {', '.join(names)}"):
                with_api(old, lambda client: _drain(client, names, deadline))
        with progress.step(f"Removing {', '.join(names)}"):
            changed = _apply(old, new, deadline, force=force)
            with_api(new, lambda client: _delete(client, names))
        _restart(new, changed, deadline, progress)
    for node in names:
        if any((volumes := Path(old.node_folder(node), "local-volumes")).glob("*")):
            progress.say(f"The volumes in {volumes} are kept, for the next node of this name.")


def with_nodes(cluster: ClusterSpec, count: int) -> ClusterSpec:
    """Return the cluster spec with `count` more nodes, which get the lowest free numbers."""
    if cluster.nodes + count > MAX_NODES:
        text = f"failed to add {count} nodes to {cluster.nodes}: the limit is {MAX_NODES}"
        raise CommandError(text, hint="`raykube nodes simulate` has room for more", code=USAGE)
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
            raise CommandError(text, hint=hint, code=USAGE)
    kept = [index for index in cluster.node_indices if f"node-{index}" not in names]
    return replace(
        cluster,
        nodes=len(kept),
        removed_nodes=sorted(set(range(max(kept, default=0))) - set(kept)),
        mounts=[mount for mount in cluster.mounts if mount["node"] not in names],
    )


def check_targets(options: Sequence[Any], nodes: Sequence[str]) -> None:
    """Raise CommandError if an option's `@NODE` is not one of these nodes."""
    for option in options:
        if option.node and option.node not in nodes:
            hint = f"use one of: {', '.join(nodes)}" if nodes else "the cluster has no nodes"
            raise CommandError(f"@{option.node} matches no node", hint=hint, code=USAGE)


@contextlib.contextmanager
def _changing(name: str) -> Iterator[ClusterSpec]:
    """Yield a running cluster's spec while holding a lock against concurrent changes."""
    with files.locked(clusters.load(name).folder):
        cluster = clusters.load(name)
        if state.of(cluster) is not state.State.RUNNING:
            hint = f"`raykube start --name {name}` starts it"
            raise CommandError(f"cluster {name} is not running", hint=hint, code=STOPPED)
        if cluster.grows:
            text = f"the nodes of cluster {name} follow its Ray cluster (--nodes auto, --max-nodes)"
            raise CommandError(text, hint="add or remove a host in Ray instead", code=USAGE)
        upgrade.check_installation(cluster)
        yield cluster


def _apply(old: ClusterSpec, new: ClusterSpec, deadline: Deadline, *, force: bool) -> list[str]:
    """Apply the new cluster spec, and return the existing actors whose settings have changed."""
    with upgrade.connected(old) as hosts:
        before = compose.plan(old, hosts.used, key_files.read(old, hosts.used))
        present = [host for host in hosts.used if not host.away]
        for node in compose.layout(new, hosts.used).nodes:
            if node.name not in old.node_names and node.machine.away:
                text = f"failed to add {node.name}: its host {node.machine.address} is down"
                raise CommandError(text, hint="start Ray on that host, then try again")
        for node in before.layout.nodes:
            if node.name not in new.node_names:
                _stop(old, node.name, find(node.machine, present), force=force)
        for actor in before.actors:
            added.drop(old.folder, actor.name)  # A replaced actor's spec would override the plan.
        if new.ports:
            new = shared_hosts.with_ports(new, hosts.used, is_new=False)
        after = upgrade.replace_supervisor(new, hosts, deadline)
    former = {actor.name: actor.components for actor in before.actors}
    return [a.name for a in after.actors if former.get(a.name, a.components) != a.components]


def _stop(cluster: ClusterSpec, node: str, host: Machine | None, *, force: bool) -> None:
    from actors.hosts import ray as ray_host
    from actors.hosts import ray_reservations

    if host is None and not force:
        text = f"failed to remove {node}: its host is down"
        raise CommandError(text, hint="--force removes the node, and leaves its pods on that host")
    if node in discovery.read(cluster.folder):
        with contextlib.suppress(ActorError) if force else contextlib.nullcontext():
            request = {"verb": "remove", "name": node}
            control.call(cluster.folder, request, timeout_s=rolling_restart.RESTART_S)
    for end_pods in (host_cleanup.halt_pods, host_cleanup.end_pods) if host else ():
        assert host is not None
        ray_host.ask(host, f"{host_cleanup.__name__}:{end_pods.__name__}", cluster.folder, [node])
    if cluster.share_resources:
        ray_reservations.release_all(cluster.name, node)


def _restart(
    cluster: ClusterSpec, changed: Collection[str], deadline: Deadline, progress: Progress
) -> None:
    startup.wait_ready(cluster, deadline, progress)
    picture = discovery.read(cluster.folder)
    with progress.step("Updating the other components"):
        for actor in rolling_restart.in_order(picture):
            if actor in changed and picture[actor].get("pid"):
                progress.detail(actor)
                rolling_restart.restart(cluster, actor, deadline)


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


def must_be_evicted(pod: Object) -> bool:
    """Return whether a drain must evict this pod.

    DaemonSet pods and static pods would be recreated, so they are stopped with their node instead.
    """
    owner = meta.controller_of(pod) or {}
    return owner.get("kind") not in ("DaemonSet", "Node")


async def _drain(client: Client, names: Sequence[str], deadline: Deadline) -> None:
    """Cordon the nodes and evict their pods, within the pods' disruption budgets."""
    for node in names:
        if await client.find("nodes", node):
            await client.patch("nodes", node, {"spec": {"unschedulable": True}})
    while remaining := [pod for pod in await _pods_on(client, names) if must_be_evicted(pod)]:
        reasons = [f"\n  {meta.key(pod)}: {await _evict(client, pod)}" for pod in remaining]
        if deadline.left_s() == 0:
            raise CommandError(
                f"failed to drain {', '.join(names)} in time:{''.join(reasons[:10])}",
                hint="the nodes stay cordoned: use a longer --wait, --force, or `kubectl uncordon`",
                code=NOT_READY,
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
