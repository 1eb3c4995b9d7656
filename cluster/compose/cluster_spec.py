"""What a cluster consists of: the options of `raykube up`, and its addresses and paths."""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping
from dataclasses import asdict, dataclass, field
from ipaddress import ip_network
from typing import Any

from cluster.compose.node_options import Mount, PortMapping
from cluster.machinery import address_pools, ip_families
from cluster.machinery.ip_families import IPV6

MAX_GROUPS = 4
"""How many groups of controller managers there may be, beside the first."""
MAX_NODES = 200
DOMAIN = "cluster.local"


def ray_address(network: int) -> str:
    return f"127.{network}.0.1:{6300 + network}"


def _of_node(pods: str, node: int) -> str:
    """Nodes have 256 addresses of each family."""
    network = ip_network(pods)
    return f"{network[(node + 1) * 256]}/{network.max_prefixlen - 8}"


@dataclass(frozen=True)
class ClusterSpec:
    """What a cluster consists of. `network` is A in its addresses (see docs/architecture.md): 127.A
    is for its components, `pod_range` and `service_cidr` are for pods and Services."""

    name: str
    folder: str
    network: int
    home: str = ""
    """The `Machine.pin` of the supervisor's host; "" with a private Ray head."""
    members: int = 3
    api_servers: int = 1
    api_port: int = 6443
    """Another port if some program listens at 6443 on all addresses."""
    feature_gates: dict[str, bool] = field(default_factory=dict)
    runtime_config: list[str] = field(default_factory=list)
    """The optional resources that the API servers serve."""
    ports: dict[str, int] = field(default_factory=dict)
    """Where instances listen that share the addresses of machines with other programs: by
    `NAME@ADDRESS:USUAL_PORT`. Clusters from before there was a choice have the usual ones."""
    moved: dict[str, str] = field(default_factory=dict)
    """Members of the store that left the machine where they were first: the `Machine.pin` of the
    new one, by their names."""
    schedulers: int = 2
    controller_managers: int = 2
    """How many each group has."""
    controllers: str = "*"
    """Which run, comma-separated; `-NAME` leaves one out."""
    controller_groups: list[str] = field(default_factory=list)
    """Names of controllers, comma-separated, that managers of their own run; at most MAX_GROUPS."""
    nodes: int = 3
    removed_nodes: list[int] = field(default_factory=list)
    """Numbers that the nodes' names skip, because those nodes were removed."""
    mounts: list[dict[str, Any]] = field(default_factory=list)
    """The fields of each `node_options.Mount`."""
    published_ports: list[dict[str, Any]] = field(default_factory=list)
    """The fields of each `node_options.PortMapping`."""
    local_registry: int = 0
    """The port of the image registry on localhost; 0 for no registry."""
    max_nodes: int = 0
    """How many there may be when pods need them; 0: `nodes`. Such a cluster reckons with more
    machines than it has."""
    share_resources: bool = False
    """Whether pods' requests are reserved in Ray. Clusters created before this field do not."""
    machine_grace_period_s: float = 600.0
    """How long a machine may be away before others run what it had; 0: for ever."""
    each_machine: bool = False
    """Whether each machine of the Ray cluster has a node, also one that joins later; `nodes` are
    those that there were at first."""
    fleets: int = 0
    """Actors that simulate nodes; the nodes themselves are made through the API."""
    etcd: bool = False
    """Whether members serve etcd's protocol too."""
    scheduler_configuration: dict[str, Any] = field(default_factory=dict)
    """A KubeSchedulerConfiguration; empty: the default one."""
    audit_policy: str = ""
    """The file of an audit policy; "" turns the audit log off."""
    metrics: bool = True
    """Whether metrics.k8s.io is served, beside the first controller manager."""
    ingress: bool = True
    """Whether nodes serve Ingresses and Gateways."""
    runtime: str = "process"
    """What runs the containers of nodes: see `kubelet.runtimes.choice`."""
    oci_runtime: str = "builtin"
    """The executor of the process runtime. Clusters created before this field keep `builtin`."""
    unsafe_sysctls: list[str] | None = None
    """The unsafe sysctls that pods may set. Clusters created before this field allow all."""
    pod_networks: bool = False
    """Whether each pod has a network namespace (see `kubelet.network`); else all are on loopback
    addresses of the machine."""
    proxy_mode: str = "userspace"
    """See `cluster.proxy.modes`. Clusters from before there was a choice keep what they had."""
    ipvs_scheduler: str = "rr"
    runtime_endpoint: str = ""
    """Where it answers, on each machine with nodes; for container runtimes."""
    kubelet: dict[str, Any] = field(default_factory=dict)
    """More settings for every kubelet: see `kubelet.configuration`."""
    registries: dict[str, Any] = field(default_factory=dict)
    """How nodes reach registries: see `kubelet.images.settings`."""
    host_files: str = "always"
    """When containers run on the machine's own files: see `kubelet.images.local`. Clusters from
    before there was a choice do as they always did."""
    proxies: dict[str, str] = field(default_factory=dict)
    """Between nodes and registries: see `kubelet.images.proxies`."""
    in_namespaces: bool = False
    """Whether it is that of an ordinary user: see `cluster.cli.rootless`."""
    cloud_provider: str = "local"
    """See `cluster.cloud.providers`; "" for none."""
    cloud_config: dict[str, Any] = field(default_factory=dict)
    """The provider's own settings."""
    load_balancer_pool: str = ""
    """Addresses for Services of type LoadBalancer; "": a part of the Services' own range."""
    cluster_cidr: str = ""
    """The ranges of pods, one of each IP family; "": one of IPv4 that follows from `network`."""
    service_cluster_ip_range: str = ""
    """The same of Services."""
    backup_every_s: float = 0.0
    """The interval of scheduled backups; 0 turns them off."""
    backup_keep: int = 24
    backup_dir: str = ""
    """The directory of scheduled backups on each host; "" for `backups` in the cluster's own."""

    def to_dict(self) -> dict[str, Any]:
        return asdict(self)

    @classmethod
    def from_dict(cls, saved: Mapping[str, Any]) -> ClusterSpec:
        return cls(**saved)

    @property
    def node_indices(self) -> list[int]:
        """Return the number of each node, which determines its name and addresses."""
        candidates = range(self.nodes + len(self.removed_nodes))
        return [index for index in candidates if index not in self.removed_nodes][: self.nodes]

    @property
    def node_names(self) -> list[str]:
        return [f"node-{index}" for index in self.node_indices]

    @property
    def port_mappings(self) -> list[PortMapping]:
        return [PortMapping(**each) for each in self.published_ports]

    def mounts_of(self, node: str) -> list[Mount]:
        return [Mount(**each) for each in self.mounts if each["node"] in ("", node)]

    @property
    def grows(self) -> bool:
        """Whether it may get more machines than it has."""
        return self.each_machine or self.max_nodes > 0

    @property
    def groups(self) -> int:
        """Of controller managers, with that of all controllers that no other group has."""
        return 1 + len(self.controller_groups)

    @property
    def ray_address(self) -> str:
        """Of the private head. Its port is the cluster's own: Ray takes it on all interfaces."""
        return ray_address(self.network)

    @property
    def _first(self) -> int:
        return 10 if self.pod_networks else 127

    def pod_range(self, node: int) -> str:
        """Of the node with this index, one of each IP family. The first address of each is the
        node's."""
        return ",".join(_of_node(each, node) for each in ip_families.each(self.pods_cidr))

    @property
    def range_without_pods(self) -> str:
        """The first of the pods' ranges, which no node has."""
        return ip_families.each(self.pod_range(-1))[0]

    @property
    def pods_cidr(self) -> str:
        """The pods of all nodes."""
        return self.cluster_cidr or f"{self._first}.{self.network}.0.0/16"

    @property
    def service_cidr(self) -> str:
        return self.service_cluster_ip_range or f"{self._first}.{self.network + 1}.0.0/16"

    def _service_address(self, number: int) -> str:
        return str(ip_network(ip_families.each(self.service_cidr)[0])[number])

    @property
    def api_service(self) -> str:
        """The address of the Service `kubernetes`."""
        return self._service_address(1)

    @property
    def dns_address(self) -> str:
        return self._service_address(10)

    @property
    def dns_addresses(self) -> list[str]:
        """Where pods find cluster DNS: one of each IP family."""
        return [str(ip_network(each)[10]) for each in ip_families.each(self.service_cidr)]

    @property
    def has_external_cloud(self) -> bool:
        """Whether a cloud has to tell nodes of their machines before pods come to them."""
        return self.cloud_provider not in ("", "local")

    @property
    def has_cloud_routes(self) -> bool:
        """Whether the cloud's network leads to pods, so that nodes need no overlay."""
        return self.cloud_provider == "aws" and bool(self.cloud_config.get("routes"))

    @property
    def doorway(self) -> str:
        """Where the machine reaches load balancers of a cluster in namespaces: the beginning of
        their addresses there, which end as those inside."""
        return f"127.{self.network + 1}." if self.in_namespaces else ""

    @property
    def free_services(self) -> str:
        """Addresses that no Service gets unless it asks for one, of each IP family. All machines
        answer there."""
        ranges = map(ip_network, ip_families.each(self.service_cidr))
        return ",".join(f"{each[128]}/{each.max_prefixlen - 7}" for each in ranges)

    @property
    def inside(self) -> str:
        """The ranges of all pods and Services."""
        if self.cluster_cidr:
            return f"{self.pods_cidr},{self.service_cidr}"
        return f"{self._first}.{self.network}.0.0/15"

    def tables(self, node: int) -> dict[str, str]:
        """Names of what the node with this index has in its kernel, by what it is for."""
        from cluster.proxy import modes  # which most commands do not need

        if not modes.in_kernel(self.proxy_mode):
            return {}
        pods = ip_families.each(self.pod_range(node))[0]
        own = f"raykube-{self.name}-{pods.replace('/', '-')}"
        return {"services": own, "policies": f"{own}-policies"}

    @property
    def balancer_ranges(self) -> list[str]:
        """Of the pool for load balancers, as far as the cluster has their IP families."""
        given = address_pools.networks(self.load_balancer_pool) if self.load_balancer_pool else []
        families = ip_families.of_list(self.service_cidr)
        return [str(each) for each in given if ip_families.of(str(each)) in families]

    def kubelet_network(
        self,
        overlay: int = 0,
        tables: Collection[str] = (),
        *,
        is_first: bool = False,
        api_servers: str = "",
    ) -> dict[str, Any]:
        """What kubelets are told of it. `overlay`: for nodes on several machines. `tables`: names
        of what other parts of the node have in its kernel. `is_first`: on its machine.
        `api_servers`: the range where pods reach them, if that is the node's to arrange."""
        if not self.pod_networks:
            return {}
        from cluster.proxy import modes  # which most commands do not need

        kind = "own" if self.runtime == "process" else "cni"  # whose plugins then make them
        ranges = {"service_cidr": self.service_cidr, "cluster_cidr": self.inside}
        more: dict[str, Any] = {"overlay": overlay, "tables": list(tables)}
        more["cleanup"] = modes.cleanup(self.proxy_mode)
        more["load_balancers"] = self.balancer_ranges
        more["api_servers"] = api_servers
        more["name_server"] = ip_families.first(self.dns_addresses, IPV6)
        if self.proxy_mode == "ipvs" and is_first:
            more["balanced"] = ip_families.each(self.pods_cidr)[0]
        return {"pod_network": kind, "network": ranges | more}

    def path(self, *parts: str) -> str:
        return os.path.join(self.folder, *parts)

    @property
    def image_store(self) -> str:
        """Of the nodes on one machine together."""
        return self.path("images")

    def node_folder(self, node: str) -> str:
        return self.path("nodes", node)
