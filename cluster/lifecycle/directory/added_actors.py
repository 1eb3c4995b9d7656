"""Maintains the specs of nodes and the experiment controller that were added at runtime."""

from __future__ import annotations

from dataclasses import replace

from actors import added, discovery
from actors.component import ActorSpec
from actors.placement import Machine
from cluster import compose
from cluster.compose.adding import EXPERIMENT_CONTROLLER, experiment_controller


def renew(cluster: compose.ClusterSpec, plan: compose.Plan) -> None:
    """Rebuild the saved specs of the actors that were added at runtime, before the cluster
    restarts.

    A saved spec is deleted if `plan` already contains that actor.
    """
    planned = {actor.name for actor in plan.actors}
    nodes = [s for s in added.read(cluster.folder) if s.kind == "node" and s.name not in planned]
    growth = compose.Growth(cluster, plan.layout.api_servers)
    renewed = [_renewed(growth, spec) for spec in nodes if cluster.each_machine]
    added.write(cluster.folder, [*_controllers(cluster), *renewed])


def move_controller(cluster: compose.ClusterSpec) -> None:
    """Update the chaos experiment controller's saved spec to run on the supervisor's new host."""
    for spec in _controllers(cluster):
        added.keep(cluster.folder, spec)


def _controllers(cluster: compose.ClusterSpec) -> list[ActorSpec]:
    return [
        experiment_controller(cluster, allow_commands=spec.components[0].config["allow_commands"])
        for spec in added.read(cluster.folder)
        if spec.kind == EXPERIMENT_CONTROLLER
    ]


def _renewed(growth: compose.Growth, old: ActorSpec) -> ActorSpec:
    """Rebuild a node's actor spec with new certificates and its previous port."""
    index, machine = int(old.name.rpartition("-")[2]), Machine.pinned(old.host)
    port = int(old.components[0].config["port"])
    return growth.node(index, machine, {}, dict.fromkeys(growth.usual_ports(index, machine), port))


def with_fleets(cluster: compose.ClusterSpec) -> compose.ClusterSpec:
    """Return the cluster spec with its fleet count raised to include fleets added at runtime.

    A fleet is an actor that runs many simulated nodes.
    """
    fleets = [spec for spec in added.read(cluster.folder) if spec.kind == "fleet"]
    return replace(cluster, fleets=max(cluster.fleets, len(fleets)))


def without_removed_nodes(cluster: compose.ClusterSpec) -> compose.ClusterSpec:
    """Return the spec without those of its first nodes that were removed with their hosts."""
    removed = {spec.name for spec in added.read(cluster.folder) if spec.kind == added.REMOVED}
    gaps = [index for index in cluster.node_indices if f"node-{index}" in removed]
    if not gaps or not cluster.each_machine:
        return cluster
    removed_nodes = sorted([*cluster.removed_nodes, *gaps])
    return replace(cluster, nodes=cluster.nodes - len(gaps), removed_nodes=removed_nodes)


def follow_addresses(cluster: compose.ClusterSpec) -> None:
    """Let the actors that an older release has added find an API server that moves."""
    specs = [added.to_dict(spec) for spec in added.read(cluster.folder)]
    configs = [component["config"] for spec in specs for component in spec["components"]]
    for config in configs if cluster.home else ():
        for key in {"client", "node_client"} & config.keys():
            config[key]["addresses_file"] = cluster.path(discovery.ADDRESSES_COPY)
    added.write(cluster.folder, map(added.from_dict, specs))
