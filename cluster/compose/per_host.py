"""Builds the specs of the standby supervisor and backup actors for each host of a store member."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from actors.component import ActorSpec, ComponentSpec
from cluster.compose.cluster_spec import ClusterSpec
from cluster.compose.layout import Layout
from cluster.compose.store_access import MAIN

STANDBY, BACKUP = "standby", "backup"
KINDS = (STANDBY, BACKUP)


def actors(cluster: ClusterSpec, layout: Layout) -> Iterator[ActorSpec]:
    """Yield the standby and backup actors.

    There are no standbys if all store members run on the supervisor's host.
    """
    hosts = {member.machine.pin: member.machine.address for member in layout.members}
    is_spread = bool(cluster.home) and set(hosts) != {cluster.home}
    config = {"cluster": cluster.name, "folder": cluster.folder}

    def actor(kind: str, pin: str, class_path: str, settings: Mapping[str, Any]) -> ActorSpec:
        name = f"{kind}-{hosts[pin]}" if is_spread else kind
        component = ComponentSpec(class_path, settings)
        return ActorSpec(name, kind, (component,), pin, (), cluster.path("logs", f"{name}.log"))

    for pin, address in hosts.items():
        if is_spread:
            yield actor(STANDBY, pin, "cluster.lifecycle.standby:Standby", config)
        if cluster.backup_every_s:
            schedule = {
                "store_id": cluster.store_id(MAIN),
                "every_s": cluster.backup_every_s,
                "keep": cluster.backup_keep,
                "directory": cluster.backup_dir or cluster.path("backups"),
                "host": address if is_spread else "",
            }
            yield actor(BACKUP, pin, "cluster.compose.backups:ScheduledBackups", config | schedule)
