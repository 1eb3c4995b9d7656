"""Writes the client files: the kubeconfig, and the store's addresses and certificates."""

from __future__ import annotations

from pathlib import Path

from actors import discovery, state_files
from cluster import compose
from cluster.compose.layout import published_addresses
from cluster.compose.store_access import AUX, GROUPS
from cluster.lifecycle.directory import kubeconfig


def save(cluster: compose.ClusterSpec, plan: compose.Plan) -> None:
    """Write all client files to the cluster directory."""
    config = kubeconfig.build(
        cluster.name, plan.url(cluster), plan.authority.certificate, plan.admin
    )
    kubeconfig.write(Path(cluster.path("kubeconfig")), config)
    _save_store_client(cluster, plan)
    save_addresses(cluster, plan)


def _save_store_client(cluster: compose.ClusterSpec, plan: compose.Plan) -> None:
    """Write the credentials that `raykube store` and etcdctl use."""
    for ending, content in (("crt", plan.store_client.certificate), ("key", plan.store_client.key)):
        state_files.write_durable(Path(cluster.path("pki", f"store-client.{ending}")), content)


def save_addresses(cluster: compose.ClusterSpec, plan: compose.Plan) -> None:
    """Write the addresses that change when a replica moves to another host."""
    if cluster.home:
        by_kind = published_addresses(cluster, plan.layout) | {"api-server": plan.layout.api_urls}
        state_files.write_record(cluster.path(discovery.ADDRESSES), by_kind)
    if cluster.etcd:
        _save_etcd_environment(cluster, plan)
    for group in GROUPS:
        peers = plan.layout.addresses_of(group, group.peer_port)
        clients = plan.layout.addresses_of(group, group.client_port)
        if places := {name: [peers[name], clients[name]] for name in peers}:
            state_files.write_record(Path(cluster.path(group.members_file)), places)


def _save_etcd_environment(cluster: compose.ClusterSpec, plan: compose.Plan) -> None:
    """Write etcdctl's environment variables, for use as `. DIRECTORY/etcd.env`."""
    paths = {
        "ETCDCTL_CACERT": "ca.crt",
        "ETCDCTL_CERT": "store-client.crt",
        "ETCDCTL_KEY": "store-client.key",
    }
    lines = [f"export ETCDCTL_API=3 ETCDCTL_ENDPOINTS={','.join(plan.layout.etcd_urls)}"]
    lines += [f"export {name}={cluster.path('pki', file)}" for name, file in paths.items()]
    if gateways := plan.layout.addresses_of(AUX, AUX.etcd_port).values():
        lines.append(f"export AUX_STORE_ENDPOINTS={','.join(f'https://{g}' for g in gateways)}")
    state_files.write_disposable(cluster.path("etcd.env"), "\n".join([*lines, ""]).encode())
