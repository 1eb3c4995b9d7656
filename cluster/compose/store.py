"""Actor specs of store members and their etcd gateways."""

from __future__ import annotations

from actors.component import ActorSpec, ComponentSpec
from cluster.compose.actor_spec_builder import ActorSpecBuilder
from cluster.compose.layout import Instance
from cluster.compose.store_access import group_of

_MEMBER, _GATEWAY = "raftstore.member:Member", "raftstore.gateway.server:Gateway"


def member_actor(builder: ActorSpecBuilder, member: Instance) -> ActorSpec:
    group, names = group_of(member.name), [member.address, "localhost", member.name]
    tls, files = builder.identity(
        member.name,
        builder.authority.issue(f"raykube:{member.name}", ["raykube:store"], names=names),
    )
    peers, clients, gateways = (
        builder.layout.addresses_of(group, port)
        for port in (group.peer_port, group.client_port, group.etcd_port)
    )
    config = {
        "name": member.name,
        "data_dir": builder.cluster.path("store", member.name),
        "peer_address": peers[member.name],
        "client_address": clients[member.name],
        "store_id": builder.cluster.store_id(group),
        "heartbeat_s": 0.2,  # This halves an idle store's messages. Elections start no later.
        "tls": tls,
    }
    if builder.cluster.home:  # The addresses of a Ray cluster's hosts can change.
        config["current_peers"] = peers
    if not builder.cluster.etcd:
        return builder.spec(member, group.kind, [ComponentSpec(_MEMBER, config)], files)
    config["client_urls"] = [f"https://{gateways[member.name]}"]
    gateway = {
        "address": gateways[member.name],
        "endpoints": [*clients.values()],
        "member": clients[member.name],
        "tls": tls,
        "store_tls": tls,
    }
    components = [ComponentSpec(_MEMBER, config), ComponentSpec(_GATEWAY, gateway)]
    return builder.spec(member, group.kind, components, files)
