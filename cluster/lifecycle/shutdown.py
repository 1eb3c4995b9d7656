"""Stops and deletes a cluster in any state, on all its hosts."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path

from actors import control, discovery, placement, replica
from actors.control import messages
from actors.errors import ActorError, HostUnavailable, JoinRefused
from actors.fencing import Term
from actors.hosts import ray_head
from actors.placement import Machine
from actors.seams.hosts import Survey
from actors.state_files import DamagedFile
from cluster.compose import ClusterSpec, copies
from cluster.lifecycle import intents, startup, timeouts
from cluster.lifecycle.directory import (
    clusters,
    host_records,
    kubeconfig_exports,
    state,
    store_marks,
)
from cluster.lifecycle.directory.host_records import HostRecord
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.hosts import host_cleanup, reexec, shared_home
from cluster.lifecycle.intents import Intent, Operation
from cluster.lifecycle.progress import Progress

STOP_S, FORCED_STOP_S = 180.0, 30.0
"""How long the supervisor may take to stop all actors. The remaining ones are killed."""
ELSEWHERE_S, FORCED_ELSEWHERE_S = 600.0, 120.0
"""How long the cleanup on all other hosts may take."""
_HOSTS_AT_ONCE = 16
_COMPLETED_BY_A_RESTART = (Operation.UPGRADE, Operation.RENEW, Operation.REPLACE_SUPERVISOR)

EndPods = Callable[[str, Sequence[str]], None]
"""Stops the pods of some nodes of a cluster's directory: a function of `host_cleanup`."""


def stop(cluster: ClusterSpec, progress: Progress, *, force: bool = False) -> None:
    """Stop the cluster's processes and keep its data."""
    members = [each for each in discovery.read(cluster.folder).values() if each["kind"] == "store"]
    # After a refused start, the user may decide to delete the records.
    was_serving = any(member["ready"] for member in members)
    with _ending(cluster, Intent(Operation.STOP, "stop"), force=force):
        _end(cluster, host_cleanup.halt_pods, host_cleanup.halt_pods, progress, force=force)
        if was_serving:
            store_marks.save(cluster.folder)
        with contextlib.suppress(OSError):
            intents.discard(cluster.folder, Operation.STOP, *_COMPLETED_BY_A_RESTART)


def delete(cluster: ClusterSpec, progress: Progress, *, force: bool = False) -> None:
    """Stop the cluster's processes, then remove its files and kubeconfig entries.

    Raises LifecycleError if a process may still be running. The directory is then kept for a retry.
    """
    intent = _deletion(has_removed_data=False)
    with contextlib.suppress(DamagedFile):
        intent = intents.find(cluster.folder, Operation.DELETE) or intent
    with _ending(cluster, intent, force=force):
        _end(cluster, host_cleanup.end_pods, host_cleanup.remove_cluster, progress, force=force)
        kubeconfig_exports.remove(cluster, progress)
        _record_removal(cluster)
    clusters.forget(cluster.name)


def _deletion(*, has_removed_data: bool) -> Intent:
    return Intent(Operation.DELETE, "down", {"has_removed_data": has_removed_data})


def _record_removal(cluster: ClusterSpec) -> None:
    with contextlib.suppress(OSError):
        intents.record(cluster.folder, _deletion(has_removed_data=True))


@contextlib.contextmanager
def _ending(cluster: ClusterSpec, intent: Intent, *, force: bool) -> Iterator[None]:
    if not force and state.runs_elsewhere(cluster.folder):
        text = f"cluster {cluster.name} runs on {Machine.pinned(cluster.home).address}"
        raise LifecycleError(
            f"{text}, which Ray does not reach from here", hint="run the command there"
        )
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):  # A full disk or a damaged file must not prevent this.
            stack.enter_context(intents.active(cluster.folder, intent.operation))
            intents.record(cluster.folder, intent)
        yield


def _end(
    cluster: ClusterSpec, here: EndPods, elsewhere: EndPods, progress: Progress, *, force: bool
) -> None:
    """Stop the actors, the private Ray head if there is one, and the pods on all hosts.

    This is idempotent. Raises LifecycleError if a host cannot be reached, unless `force` is set.
    """
    # Without Ray's daemons, the supervisor never finishes its stop.
    timeout_s = FORCED_STOP_S if force or ray_head.lost_daemon(cluster.folder) else STOP_S
    with contextlib.suppress(ActorError):  # It may be dead, or may never have been started.
        control.call(cluster.folder, messages.Stop(), timeout_s=timeout_s)
    known = _hosts(cluster, progress)
    if (head := ray_head.find(cluster.folder)) is not None:
        ray_head.end(head)
    elif address := startup.ray_address_of(cluster):
        work = partial(_end_elsewhere, cluster, address, known, elsewhere, progress, force=force)
        try:
            missing = timeouts.within(FORCED_ELSEWHERE_S if force else ELSEWHERE_S, "Ray", work)
        except HostUnavailable:
            missing = [each for each in known if not each.here]
        with contextlib.suppress(DamagedFile):
            if missing and shared_home.is_idle(cluster):
                known = [each for each in known if each.here]
                known, missing = known + [replace(each, here=True) for each in missing], []
        if missing and not force:
            raise _unreachable(cluster, missing)
        if missing:
            progress.warn(str(_unreachable(cluster, missing)))
        host_cleanup.kill_actors(cluster.folder)
    try:
        for each in known:
            if each.here:
                here(cluster.folder, each.nodes)
    except OSError as error:
        raise LifecycleError(str(error), hint="then try again") from error
    reexec.disconnect_from_host(cluster)
    _release_reservations(cluster)


def _hosts(cluster: ClusterSpec, progress: Progress) -> list[HostRecord]:
    """Return the recorded hosts, or else this host with all nodes that have a directory on it."""
    for directory in (cluster.folder, replica.path(cluster.folder)):
        try:
            if hosts := host_records.recall(directory):
                return hosts
        except DamagedFile as error:
            progress.warn(str(error))
    nodes = tuple(path.name for path in Path(cluster.path("nodes")).glob("*"))
    if nodes and startup.ray_address_of(cluster):
        progress.warn("the cluster's other hosts are unknown: its pods may keep running there")
    return [HostRecord(Machine.pinned(""), nodes, here=True)]


def _release_reservations(cluster: ClusterSpec) -> None:
    """Release the pods' resources in Ray.

    Call this after the pods stop, so that no GPU is shared.
    """
    if not cluster.share_resources or not (address := startup.ray_address_of(cluster)):
        return
    from actors.hosts import ray as ray_host
    from actors.hosts import ray_reservations

    with contextlib.suppress(HostUnavailable):  # Reservations are lost with Ray's head.
        ray_host.connect(address, cluster.name)
        try:
            ray_reservations.release_all(cluster.name)
        finally:
            ray_host.disconnect()


def _end_elsewhere(
    cluster: ClusterSpec,
    address: str,
    known: Sequence[HostRecord],
    end_pods: EndPods,
    progress: Progress,
    *,
    force: bool,
) -> list[HostRecord]:
    """Stop the cluster on the other hosts, and return the hosts that were unreachable."""
    from actors.hosts import ray as ray_host

    came: list[HostRecord] = []
    with contextlib.suppress(DamagedFile):
        came = host_records.of_added(cluster.folder)
    others = [each for each in known if not each.here]
    # These hosts belong to the cluster. Otherwise Ray may have terminated them.
    if cluster.each_machine:
        # A host can be in both lists. Its nodes must stop before its directory is removed.
        came, others = [], came + others
    try:
        ray_host.connect(address, cluster.name)
    except HostUnavailable as error:
        if isinstance(error, JoinRefused) and others and not force:
            raise LifecycleError(str(error), hint="then try again") from error
        return others  # The Ray cluster is gone, and all actors with it.
    try:
        ray_host.end_namespace(cluster.name)
        survey = ray_host.survey()
        terminated = _terminated(cluster, others, survey)
        if skipped := {each.machine.address for each in others if each.machine.pin in terminated}:
            names = ", ".join(sorted(skipped))
            progress.warn(f"skipping {names} (gone or draining): any data there may be lost")
        others = [each for each in others if each.machine.pin not in terminated]
        live = [host for host in survey.live if host.pin not in terminated]
        if not force and any(placement.find(each.machine, live) is None for each in others):
            # Keep the files, so that a retry works on every host.
            end_pods = host_cleanup.halt_pods
        if others and end_pods is host_cleanup.remove_cluster:
            _record_removal(cluster)
        _end_on_all(cluster, came, live, host_cleanup.remove_nodes, force)
        return _end_on_all(cluster, others, live, end_pods, force)
    finally:
        ray_host.disconnect()


def _terminated(cluster: ClusterSpec, records: Sequence[HostRecord], survey: Survey) -> set[str]:
    """Return the pins of the hosts that are being terminated or have been."""
    machines = [each.machine for each in records]
    absent = {each.pin for each in machines if placement.find(each, survey.live) is None}
    if not cluster.ray_autoscaling:
        absent.intersection_update(survey.reclaimed)
    return absent | {host.pin for host in survey.draining}


def _end_on_all(
    cluster: ClusterSpec,
    records: Sequence[HostRecord],
    live: Sequence[Machine],
    end_pods: EndPods,
    force: bool,
) -> list[HostRecord]:
    """Stop the cluster on several hosts at once, and return those that were unreachable."""
    # The records of one host keep their order, because the last one may remove the directory.
    by_host: dict[str, list[HostRecord]] = {}
    for each in records:
        machine = placement.find(each.machine, live) or each.machine
        by_host.setdefault(machine.pin, []).append(each)

    def end_on_host(own: list[HostRecord]) -> list[HostRecord]:
        return [each for each in own if not _end_on(cluster, each, live, end_pods, force)]

    with ThreadPoolExecutor(_HOSTS_AT_ONCE) as pool:
        results = list(pool.map(end_on_host, by_host.values()))
    return [each for unreachable in results for each in unreachable]


def _end_on(
    cluster: ClusterSpec, known: HostRecord, live: Sequence[Machine], end_pods: EndPods, force: bool
) -> bool:
    from actors.hosts import ray as ray_host

    machine = placement.find(known.machine, live)
    if machine is None:
        return False
    try:
        with contextlib.suppress(DamagedFile):
            term, cluster_id = replica.read_term(cluster.folder)
            # A former supervisor's host may not know that it was replaced.
            if cluster_id and cluster.home:
                later, demote = Term(term.number + 1, cluster.home), f"{copies.__name__}:demote"
                ray_host.ask(machine, demote, cluster.folder, later, cluster_id)
        ray_host.ask(
            machine, f"{end_pods.__module__}:{end_pods.__name__}", cluster.folder, known.nodes
        )
    except HostUnavailable:
        return False
    except (ActorError, OSError) as error:
        if force:
            return False
        raise LifecycleError(f"{machine.address}: {error}", hint="then try again") from error
    return True


def _unreachable(cluster: ClusterSpec, missing: Sequence[HostRecord]) -> LifecycleError:
    names = ", ".join(dict.fromkeys(each.machine.host or each.machine.address for each in missing))
    return LifecycleError(
        f"{names} cannot be reached: pods and keys of cluster {cluster.name} may still be there",
        hint="try again once Ray runs there; --force skips those hosts",
    )
