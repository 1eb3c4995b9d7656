"""Ties objects to the calling Ray actor or job, or to a lifetime."""

from __future__ import annotations

import math
import sys
import time
from typing import Literal, get_args

from cluster.handle.commands import Commands
from cluster.machinery import lifetimes, meta

Owner = Literal["auto", "actor", "job"]


def is_in_ray() -> bool:
    return "ray" in sys.modules and bool(sys.modules["ray"].is_initialized())


def annotate(
    commands: Commands | None, owner: Owner | None, lifetime_s: float | None
) -> dict[str, str]:
    """Return the annotations that make the garbage collector delete an object. Blocks."""
    if owner not in (None, *get_args(Owner)):
        raise ValueError(f"unknown owner {owner!r}: use 'actor', 'job', 'auto' or None")
    result = {}
    if lifetime_s is not None:
        if not 0 < lifetime_s < math.inf:
            raise ValueError(f"lifetime_s must be a positive number or None, found {lifetime_s}")
        result[lifetimes.DELETE_AT] = meta.format_time(math.ceil(time.time() + lifetime_s))
    if owner and (identity := _identify(commands, owner)):
        result[lifetimes.RAY_OWNER] = identity
    return result


def _identify(commands: Commands | None, owner: Owner) -> str:
    if commands is not None and is_in_ray():
        from actors.hosts import ray_owners  # It imports Ray.

        if ray_owners.hosts_cluster(commands.name, commands.directory):
            actor = "" if owner == "job" else ray_owners.current_actor()
            if owner == "actor" and not actor:
                raise RuntimeError("owner='actor' works only in a Ray actor: use owner='job'")
            return actor or ray_owners.current_job()
    if owner == "auto":
        return ""
    raise RuntimeError(
        f"owner={owner!r} needs a cluster on the caller's own Ray cluster: "
        "call ray.init() before raykube.up(), or use lifetime_s"
    )
