"""Writes what clients need: the kubeconfig, and addresses and certificates of the store."""

from __future__ import annotations

import json
from pathlib import Path

from actors import files
from cluster import compose
from cluster.cli import kubeconfig


def save(cluster: compose.ClusterSpec, plan: compose.Plan) -> None:
    """In the cluster's folder."""
    config = kubeconfig.build(
        cluster.name, plan.url(cluster), plan.authority.certificate, plan.admin
    )
    kubeconfig.write(Path(cluster.path("kubeconfig")), config)
    _save_store_client(cluster, plan)
    if cluster.etcd:
        _save_etcd_environment(cluster, plan)


def _save_store_client(cluster: compose.ClusterSpec, plan: compose.Plan) -> None:
    """What `raykube store` and etcdctl reach the store with."""
    for ending, content in (("crt", plan.store_client.certificate), ("key", plan.store_client.key)):
        files.replace(Path(cluster.path("pki", f"store-client.{ending}")), content)
    save_members(cluster, plan)


def save_members(cluster: compose.ClusterSpec, plan: compose.Plan) -> None:
    """Where the store's members are."""
    members = plan.layout.members
    ports = compose.PEER_PORT, compose.CLIENT_PORT
    places = {m.name: [compose.store_address(members, m, port) for port in ports] for m in members}
    Path(cluster.path("store-members")).write_text(json.dumps(places), encoding="utf-8")


def _save_etcd_environment(cluster: compose.ClusterSpec, plan: compose.Plan) -> None:
    """What etcdctl reads from the environment: `. FOLDER/etcd.env`."""
    paths = {
        "ETCDCTL_CACERT": "ca.crt",
        "ETCDCTL_CERT": "store-client.crt",
        "ETCDCTL_KEY": "store-client.key",
    }
    lines = [f"export ETCDCTL_API=3 ETCDCTL_ENDPOINTS={','.join(plan.layout.etcd_urls)}"]
    lines += [f"export {name}={cluster.path('pki', file)}" for name, file in paths.items()]
    Path(cluster.path("etcd.env")).write_text("\n".join(lines) + "\n", encoding="utf-8")


def write_kubeconfig(cluster: compose.ClusterSpec, target: Path | None) -> None:
    """Where kubectl finds it: a file of its own, or merged into the person's."""
    config = kubeconfig.read(Path(cluster.path("kubeconfig")))
    path = target or kubeconfig.default_path()
    if target:
        kubeconfig.write(target, config)
    else:
        kubeconfig.merge(path, config)
    recorded(cluster).write_text(str(path.absolute()))


def recorded(cluster: compose.ClusterSpec) -> Path:
    """The file that says where `write_kubeconfig` wrote."""
    return Path(cluster.path("kubeconfig-path"))
