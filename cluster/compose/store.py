"""Actor specs of store members and their etcd gateways."""

from __future__ import annotations

from actors.component import ActorSpec, ComponentSpec
from cluster.compose.actor_spec_builder import ActorSpecBuilder
from cluster.compose.layout import CLIENT_PORT, ETCD_PORT, PEER_PORT, Instance, store_address


def member_actor(builder: ActorSpecBuilder, member: Instance) -> ActorSpec:
    names = [member.address, "localhost", member.name]
    tls, files = builder.identity(
        member.name,
        builder.authority.issue(f"raykube:{member.name}", ["raykube:store"], names=names),
    )
    peers = builder.layout.members
    config = {
        "name": member.name,
        "data_dir": builder.cluster.path("store", member.name),
        "peer_address": store_address(peers, member, PEER_PORT),
        "client_address": store_address(peers, member, CLIENT_PORT),
        "peers": {peer.name: store_address(peers, peer, PEER_PORT) for peer in peers},
        "cluster_token": f"raykube-{builder.cluster.name}",
        "heartbeat_s": 0.2,  # This halves an idle store's messages. Elections start no later.
        "tls": tls,
    }
    if builder.cluster.etcd:
        config["client_urls"] = [f"https://{store_address(peers, member, ETCD_PORT)}"]
    components = [ComponentSpec("raftstore.member:Member", config)]
    if builder.cluster.etcd:
        components.append(_gateway(builder, member, tls))
    return builder.spec(member, "store", components, files)


def _gateway(builder: ActorSpecBuilder, member: Instance, tls: dict[str, str]) -> ComponentSpec:
    peers = builder.layout.members
    config = {
        "address": store_address(peers, member, ETCD_PORT),
        "endpoints": builder.layout.store_endpoints,
        "member": store_address(peers, member, CLIENT_PORT),
        "tls": tls,
        "store_tls": tls,
    }
    return ComponentSpec("raftstore.gateway.server:Gateway", config)
