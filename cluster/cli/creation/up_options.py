"""The values of the options of `raykube up`. `cluster.cli.main` declares and documents them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

import click

if TYPE_CHECKING:
    from cluster.compose.node_options import Label, Mount, PortMapping, Taint


@dataclass(frozen=True, kw_only=True)
class UpOptions:
    given: frozenset[str]
    """The options that come from the command line, the environment or --config."""
    name: str
    members: int
    aux_store: Sequence[str]
    nodes: int | Literal["auto"]
    node_labels: Sequence[Label]
    node_taints: Sequence[Taint]
    mounts: Sequence[Mount]
    published_ports: Sequence[PortMapping]
    local_registry: int
    host_grace_period: float
    max_nodes: int
    control_plane_selector: str
    ray_autoscaling: bool | None
    min_hosts: int
    resume: bool
    share_resources: bool | None
    allow_ray_access: bool
    simulated_nodes: int
    fleets: int
    api_servers: int | Literal["auto"]
    api_port: int | None
    feature_gates: Sequence[str]
    runtime_config: Sequence[str]
    controllers: str
    controller_groups: Sequence[str]
    metrics: bool
    ingress: bool
    chaos: bool
    runtime: str
    pod_network: str
    node_network: str
    cluster_cidr: str
    service_cluster_ip_range: str
    cluster_domain: str
    overlay_port: int
    proxy_mode: str
    cloud_provider: str
    cloud_config: str | None
    load_balancer_pool: str
    ipvs_scheduler: str
    registries: str | None
    oci_runtime: str
    host_files: str
    kubelet_config: str | None
    runtime_endpoint: str
    etcd: bool
    restore: str | None
    backup_every: float
    backup_keep: int
    backup_dir: str | None
    audit_policy: str | None
    scheduler_config: str | None
    settings: Sequence[Mapping[str, Any]]
    tls_sans: Sequence[str]
    wait: float
    ray_address: str
    kubeconfig: str
    retain: bool
    quiet: bool

    @classmethod
    def of(cls, context: click.Context) -> UpOptions:
        default, values = click.core.ParameterSource.DEFAULT, dict(context.params)
        given = {name for name in values if context.get_parameter_source(name) is not default}
        values["members"] = int(values["members"])
        # A --set flag overrides one setting of the file, and keeps the others.
        values["settings"] = (*(context.default_map or {}).get("settings", ()), *values["settings"])
        return cls(given=frozenset(given), **values)
