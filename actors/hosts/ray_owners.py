"""Identifies a user's Ray actors and jobs, and finds out whether they have exited.

An identity is `SESSION/job/ID` or `SESSION/actor/ID/RESTARTS`. A new Ray cluster reuses job IDs,
and a restarted actor keeps its ID although it has lost its state.
"""

from __future__ import annotations

import functools
from collections.abc import Collection
from pathlib import Path

import ray

from actors.errors import HostUnavailable
from actors.hosts import ray_head
from actors.hosts.ray_connection import namespace
from actors.hosts.ray_reservations import RayCalls

_hosted: set[tuple[str, Path]] = set()


def hosts_cluster(name: str, directory: Path) -> bool:
    """Return whether a cluster runs on the Ray cluster that this process is connected to."""
    if ray.util.client.ray.is_connected():
        return False
    key = _session(), directory
    if key not in _hosted and not _has_another_head(directory):
        actors = ray.util.list_named_actors(all_namespaces=True)
        if any(actor["namespace"] == namespace(name) for actor in actors):
            _hosted.add(key)
    return key in _hosted


def _has_another_head(directory: Path) -> bool:
    """Return whether the cluster has a private head. This Ray cluster may then run a namesake."""
    head = ray_head.load(str(directory))
    return head is not None and head.address != ray.get_runtime_context().gcs_address


def current_job() -> str:
    return f"{_session()}/job/{ray.get_runtime_context().get_job_id()}"


@functools.cache
def _identify_actor(actor_id: str) -> str:
    return f"{_session()}/actor/{actor_id}/{ray._private.state.actors(actor_id)['NumRestarts']}"


def current_actor() -> str:
    """Return the calling actor's identity, or "" in a driver or task."""
    actor_id = ray._private.worker.global_worker.actor_id
    return "" if actor_id.is_nil() else _identify_actor(actor_id.hex())


def _session() -> str:
    return str(ray._private.worker.global_worker.node.session_name)


class Owners:
    def __init__(self) -> None:
        self._calls = RayCalls()

    async def exited(self, identities: Collection[str]) -> set[str]:
        """Return the identities whose actor or job has exited. Raises HostUnavailable."""
        if not ray.is_initialized():
            raise HostUnavailable("this cluster does not run on Ray")
        return await self._calls.run(lambda: _find_exited(identities))


def _find_exited(identities: Collection[str]) -> set[str]:
    jobs = ray._private.state.jobs() if any("/job/" in each for each in identities) else []
    running_jobs = {job["JobID"] for job in jobs if not job["IsDead"]}

    def has_exited(session: str, kind: str, owner_id: str, restarts: str = "") -> bool:
        if session != _session():
            return True
        if kind == "job":
            return owner_id not in running_jobs
        actor = ray._private.state.actors(owner_id)  # Ray eventually forgets dead actors.
        return not actor or actor["State"] == "DEAD" or actor["NumRestarts"] > int(restarts)

    return {identity for identity in identities if has_exited(*identity.split("/"))}
