"""Ties objects to the calling Ray task, actor or job, or to a lifetime."""

from __future__ import annotations

import math
import sys
import time
from typing import Literal, get_args

from actors.errors import HostUnavailable
from cluster.handle import notices
from cluster.handle.commands import Commands
from cluster.handle.errors import InfrastructureError
from cluster.machinery import lifetimes, meta

Owner = Literal["auto", "task", "actor", "job"]


def is_in_ray() -> bool:
    return "ray" in sys.modules and bool(sys.modules["ray"].is_initialized())


def annotate(
    commands: Commands | None, owner: Owner | None, lifetime_s: float | None
) -> dict[str, str]:
    """Return the annotations that make the garbage collector delete an object. Blocks."""
    if owner not in (None, *get_args(Owner)):
        raise ValueError(f"unknown owner {owner!r}: use 'task', 'actor', 'job', 'auto' or None")
    result = {}
    if lifetime_s is not None:
        if isinstance(lifetime_s, str) or not 0 < lifetime_s < math.inf:
            raise ValueError(f"lifetime_s must be a positive number or None, found {lifetime_s}")
        result[lifetimes.DELETE_AT] = meta.format_time(math.ceil(time.time() + lifetime_s))
    if owner:
        result |= _identify(commands, owner)
    return result


def annotate_pod(
    commands: Commands | None, owner: Owner | None, lifetime_s: float | None
) -> tuple[dict[str, str], str]:
    """Return the annotations for `run`, and the identity of the calling task or actor. Blocks."""
    annotations = annotate(commands, owner, lifetime_s)
    if not _is_on_callers_ray(commands):
        if commands is not None and owner and is_in_ray():
            notices.log_api_warning(
                f"cluster {commands.name} does not run on this Ray cluster, so its pods outlive a "
                "killed caller: use raykube.up(name=...), or pass owner=None and lifetime_s"
            )
        return annotations, ""
    from actors.hosts import ray_owners

    task = _current_task()
    if task and owner == "auto":
        annotations[lifetimes.RAY_TASK] = task
    caller = task or ray_owners.current_actor()
    if caller:
        # `run` must not block an event loop. Unlike importlib, this works next to a cluster.py.
        from cluster.handle import children

        del children
    return annotations, caller


def _is_on_callers_ray(commands: Commands | None) -> bool:
    if commands is None or not is_in_ray():
        return False
    from actors.hosts import ray_owners  # It imports Ray.

    return ray_owners.hosts_cluster(commands.name, commands.directory)


def _current_task() -> str:
    from actors.hosts import ray_owners

    try:
        return ray_owners.current_task()
    except HostUnavailable as error:
        raise InfrastructureError("RayUnavailable", str(error)) from error


def _identify(commands: Commands | None, owner: Owner) -> dict[str, str]:
    if not _is_on_callers_ray(commands):
        if owner == "auto":
            return {}
        raise RuntimeError(
            f"owner={owner!r} needs a cluster on the caller's own Ray cluster: "
            "call ray.init() before raykube.up(), or use lifetime_s"
        )
    from actors.hosts import ray_owners

    if owner == "task":
        task = _current_task()
        if not task:
            raise RuntimeError("owner='task' works only in a Ray task: use 'actor' or 'job'")
        return {lifetimes.RAY_OWNER: ray_owners.current_job(), lifetimes.RAY_TASK: task}
    actor = "" if owner == "job" else ray_owners.current_actor()
    if owner == "actor" and not actor:
        raise RuntimeError("owner='actor' works only in a Ray actor: use owner='job'")
    return {lifetimes.RAY_OWNER: actor or ray_owners.current_job()}
