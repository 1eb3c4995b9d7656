"""Actor specs of API servers."""

from __future__ import annotations

import os

from actors.component import ActorSpec, ComponentSpec
from cluster.compose import translation
from cluster.compose.actor_spec_builder import ENCRYPTION, ActorSpecBuilder
from cluster.compose.cluster_spec import ClusterSpec
from cluster.compose.layout import Instance
from cluster.compose.node_options import LOCALHOST
from cluster.compose.store_access import AUX, MAIN


def hosts_are_pods() -> bool:
    """Return whether Ray runs in the pods of another Kubernetes cluster, as with KubeRay."""
    return "KUBERNETES_SERVICE_HOST" in os.environ


def issuer(cluster: ClusterSpec) -> str:
    """Return the issuer of service account tokens."""
    return f"https://{_service_name(cluster)}"


def _service_name(cluster: ClusterSpec) -> str:
    return f"kubernetes.default.svc.{cluster.cluster_domain}"


def api_server_actor(builder: ActorSpecBuilder, server: Instance) -> ActorSpec:
    for_pods, endpoint = builder.layout.api_address_for_pods(server), builder.layout.endpoint
    names = [
        *([endpoint.rpartition(":")[0]] if endpoint else []),
        server.address, for_pods, builder.cluster.api_service, "localhost", "kubernetes",
        "kubernetes.default", "kubernetes.default.svc", _service_name(builder.cluster),
        LOCALHOST, *builder.cluster.tls_sans,
    ]  # fmt: skip
    tls, files = builder.identity(
        server.name, builder.authority.issue("kube-apiserver", names=names)
    )
    kubelet_tls, kubelet_files = builder.identity(
        f"{server.name}-kubelet-client",
        builder.authority.issue("kube-apiserver-kubelet-client", ["system:masters"]),
    )
    store_tls, store_files = builder.identity(
        f"{server.name}-store-client",
        builder.authority.issue("raykube:api-server", ["raykube:store"]),
    )
    account_key = builder.cluster.path("pki", "service-account.key")
    encryption_file = builder.cluster.path(*ENCRYPTION)
    listens_for_pods = for_pods != server.address and not builder.cluster.node_namespaces
    config = {
        "name": server.name,
        "address": builder.layout.api_address(server),
        "service_account": {"issuer": issuer(builder.cluster), "key": account_key},
        "encryption": encryption_file,
        "advertise_address": for_pods,
        "address_for_pods": for_pods if listens_for_pods else "",
        "control_plane_endpoint": endpoint,
        "store": builder.layout.store_endpoints,
        "store_id": builder.cluster.store_id(MAIN),
        "store_tls": store_tls,
        "tls": tls,
        "kubelet_tls": kubelet_tls,
        "service_cidr": builder.cluster.service_cidr,
        "name_servers": builder.cluster.dns_addresses,
        "runtime_classes": ["nvidia"] if builder.cluster.share_resources else [],
        "event_ttl_s": 3600,
        "cluster_info": builder.layout.api_url,
    }
    if "signing_endpoint" in builder.cluster.settings.get("api-server", {}).get(
        "service_account", {}
    ):
        config["service_account"] = {"issuer": issuer(builder.cluster)}
    front, front_files = builder.front_proxy()
    config |= front
    if builder.layout.localhost_port:
        config["localhost_port"] = builder.layout.localhost_port
    elif not server.address.startswith("127.") and hosts_are_pods():
        # On other hosts, localhost's ports may belong to other clusters.
        config["also_on_localhost"] = True
    if builder.cluster.aux_store:
        config["aux_store"] = [*builder.layout.addresses_of(AUX, AUX.client_port).values()]
        config["aux_store_id"] = builder.cluster.store_id(AUX)
        config["aux_resources"] = builder.cluster.aux_store
    if builder.cluster.feature_gates:
        config["feature_gates"] = builder.cluster.feature_gates
    if builder.cluster.runtime_config:
        config["runtime_config"] = builder.cluster.runtime_config
    if builder.cluster.audit_policy:
        log = builder.cluster.path("logs", f"{server.name}-audit.log")
        config["audit"] = {"policy": builder.cluster.audit_policy, "log": log}
    component = ComponentSpec("cluster.apiserver.server:ApiServer", config)
    hidden = ((account_key, builder.keys.accounts), (encryption_file, builder.keys.encryption))
    files += kubelet_files + store_files + front_files + hidden
    return translation.with_access(builder, builder.spec(server, "api-server", [component], files))
