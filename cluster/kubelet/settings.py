"""Settings of a kubelet. `configuration` makes many of them from a KubeletConfiguration."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

Section = Mapping[str, Any]
Amounts = Mapping[str, str]


@dataclass(frozen=True, kw_only=True)
class KubeletSettings:
    node_name: str
    """The name of its Node."""
    node_ip: str
    """The node's address, where its server listens."""
    port: int = 10250
    """Of its server."""
    data_dir: str
    """Pods with their volumes and logs; survives restarts."""
    pod_cidr: str
    """The range that its pods get addresses from, or one of each IP family."""
    client: Section
    """How it reaches the API: `servers`, and the files `ca`, `cert`, `key`."""
    tls: Section | None = None
    """The certificate of its server: the files `ca`, `cert`, `key`."""
    rotate_certificates: bool = False
    """Whether it has both certificates renewed in time."""
    labels: Mapping[str, str] | None = None
    """More labels of its Node."""
    capacity: Amounts | None = None
    """What the node has, where that is not what the machine has."""
    ray_account: str = ""
    """The cluster name under which pods' requests are reserved in Ray; "" reserves nothing."""
    kube_reserved: Amounts | None = None
    """Kept from pods, for the parts of Kubernetes."""
    system_reserved: Amounts | None = None
    """Kept from pods, for the machine."""
    cloud_provider: str = ""
    """`external`: a cloud-controller-manager initialises the Node."""
    lease_s: float = 40.0
    """For how long each renewal of its Lease holds."""
    status_s: float = 60.0
    """How often it reports a status that has not changed."""
    cluster_dns: str = ""
    """Address of the cluster DNS."""
    cluster_domain: str = "cluster.local"
    """Domain of Services."""
    resolv_conf: str | None = None
    """The file with the machine's name servers; "" for none."""
    runtime: str = "process"
    """Who runs containers: `process`, `cri`, `docker`."""
    oci_runtime: str = "builtin"
    """The executor of `process`: `builtin`, `auto` (runc or crun if one works), or a handler."""
    oci_handlers: Mapping[str, Sequence[str]] | None = None
    """More RuntimeClass handlers for `process`: the command of an OCI runtime, by name."""
    runtime_endpoint: str = ""
    """The socket of `cri` and `docker`."""
    sandbox_image: str = ""
    """What holds the namespaces of pods, for `docker`."""
    pod_network: str = "host"
    """`own` (a namespace for each pod), `cni`, or `host`."""
    network: Section | None = None
    """The cluster's ranges, where pods have networks of their own."""
    image_store: str = ""
    """Folder of the images, which nodes may share; `images` in `data_dir` if unset."""
    registries: Section | None = None
    """How registries are reached: see [images](images.md)."""
    proxies: Section | None = None
    """Between the node and registries."""
    host_files: str = "always"
    """When containers run on the machine's own files: `never`, `offline`, `always`."""
    private: Sequence[str] = ()
    """Folders that containers do not see."""
    mounts: Section | None = None
    """Host paths that hostPath and local volumes find at another path: `path`, `read_only`."""
    cdi_folders: Sequence[str] = ("/etc/cdi", "/var/run/cdi")
    """Where drivers describe devices; what the last says counts most."""
    image_gc: Section | None = None
    """When images go: `high_percent` (85), `low_percent` (80), `min_age_s` (120), `max_age_s`."""
    image_credentials: Section | None = None
    """For which images here pods show credentials: `policy` and `allowlist`, as upstream's."""
    credential_providers: Section | None = None
    """Programs that know credentials of registries: `config` (a file) and `folder`."""
    cpu_manager: Section | None = None
    """Whether containers get processors alone: `policy` (`static`), `options`, `reserved`."""
    alignment: str = "none"
    """With NUMA nodes: upstream's `topologyManagerPolicy`, for machines that have one."""
    cgroups: bool = True
    """Whether pods are limited by control groups."""
    may_swap: bool = False
    """Whether containers of burstable pods have a share of the swap, with control groups v2."""
    unsafe_sysctls: Sequence[str] | None = None
    """The unsafe sysctls that pods may set; if unset, all namespaced ones."""
    pod_pids_max: int = 4096
    """Processes in a pod."""
    log_size_bytes_max: int = 10 << 20
    """After how much a container's log is rotated."""
    log_files_max: int = 5
    """How many files of it are kept."""
    backoff_initial_s: float = 10.0
    """How long a container that failed waits at first."""
    backoff_max_s: float = 300.0
    """How long it waits at most."""
    static_pod_path: str = ""
    """Folder of manifests that it runs without the API; `manifests` in `data_dir` if unset."""
    static_pod_period_s: float = 5.0
    """How often it looks there."""
    eviction_hard: Amounts | None = None
    """By signal: below this amount pods are ended at once."""
    eviction_soft: Amounts | None = None
    """By signal: below this amount pods are ended after `eviction_soft_grace_s`."""
    eviction_soft_grace_s: Mapping[str, float] | None = None
    """By signal."""
    eviction_minimum_reclaim: Amounts | None = None
    """By signal: how much more must be free before the pressure is over."""
    eviction_period_s: float = 10.0
    """How often the signals are looked at."""
    eviction_transition_s: float = 300.0
    """How long a pressure is reported after its end."""
    eviction_grace_max_s: float = 30.0
    """How long pods may take to end, after a soft threshold."""
    observe: Callable[[], Any] | None = None
    """For tests: stands in for what is measured."""
    log_query: bool = False
    """Whether its server tells the logs of the machine's services."""
    shutdown_grace_s: float = 30.0
    """How long pods have to end when the machine shuts down."""
    shutdown_grace_critical_s: float = 10.0
    """The part of it that is left to critical pods."""
    ship_logs: Section | None = None
    """Where logs are sent: `url`, `format`, `headers`, `ca`, `period_s`."""
    ship_metrics: Section | None = None
    """Where metrics are sent, with the same settings."""
