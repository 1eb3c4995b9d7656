"""Settings of an API server."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, Any

from actors import followed_file
from actors.settings import POSITIVE
from cluster.apiserver.fairness.dispatcher import SEATS
from cluster.storage import compactor

Section = Mapping[str, Any]


@dataclass(frozen=True, kw_only=True)
class ApiServerSettings:
    name: str
    """Of this server."""
    address: str
    """`host:port` to listen at."""
    advertise_address: str = ""
    """The host that others reach it at, if it is not that of `address`."""
    address_for_pods: str = ""
    """A host to listen at, too, as soon as a node has made the machine answer there."""
    control_plane_endpoint: str = ""
    """`host:port` that API servers of one machine share: each listens there once it is ready, and
    the kernel divides the connections."""
    tls: Section
    """Its certificate: the files `ca`, `cert`, `key`."""
    kubelet_tls: Section | None = None
    """Its certificate towards kubelets."""
    proxy_client: Section | None = None
    """Its certificate as a front proxy of aggregated APIs: `cert`, `key`."""
    store: Sequence[str] = ()
    """Addresses of the store's members."""
    store_tls: Section | None = None
    """Its certificate towards them."""
    service_cidr: str
    """The network that Services get addresses from until there are ServiceCIDRs, or one of each IP
    family."""
    name_servers: Sequence[str] = ()
    """Where pods find the cluster's DNS, for the Service `kube-dns`."""
    cluster_info: str = ""
    """URL of the API to publish for nodes that join."""
    service_account: Section | None = None
    """Of accounts' tokens: `issuer`, `key`, `keys`, `audiences`, `extend_expiration` (if true,
    those of pods are good for a year, for programs that read theirs once); or, in place of the
    keys, `signing_endpoint`: the socket of a program that signs them."""
    token_file: str = ""
    """As upstream's flag `token-auth-file`."""
    token_webhook: Section | None = None
    """Who knows bearer tokens: `kubeconfig`, `ttl_s`."""
    request_header: Section | None = None
    """Front proxies before this server: `ca`, `allowed_names`, `username_headers` and so on."""
    oidc: Sequence[Section] = ()
    """Issuers of tokens, each with the names of upstream's `oidc-*` flags."""
    anonymous: bool | None = None
    """Whether requests without a user get an answer; they do unless it is false."""
    authentication_config: str = ""
    """File of an AuthenticationConfiguration, instead of the two above."""
    authorization_modes: Sequence[str] = ()
    """As upstream's `authorization-mode`, without ABAC. By default Node, RBAC and the webhook."""
    authorization_webhook: Section | None = None
    """Who is asked after RBAC: `kubeconfig`, `timeout_s`, `allowed_ttl_s`, `other_ttl_s`."""
    authorization_config: str = ""
    """File of an AuthorizationConfiguration, instead of the webhook."""
    encryption: str = ""
    """File of an EncryptionConfiguration."""
    audit: Section | None = None
    """`policy`, `log`, `max_size_bytes`, `max_backups`, `webhook: {kubeconfig, mode}`."""
    tracing_config: str = ""
    """File of a TracingConfiguration: spans of requests are sent to its collector."""
    enable_admission_plugins: Sequence[str] = ()
    """As upstream's flag."""
    disable_admission_plugins: Sequence[str] = ()
    """As upstream's flag."""
    admission_control_config_file: str = ""
    """As upstream's flag."""
    runtime_config: Sequence[str] = ()
    """Beta versions to serve, such as `admissionregistration.k8s.io/v1beta1`."""
    feature_gates: Mapping[str, bool] | None = None
    """Kubernetes' feature gates by name. An unsupported value is an error."""
    max_requests_inflight: Annotated[int, POSITIVE] = SEATS
    """The seats that priority levels share."""
    default_toleration_s: int = 300
    """How long pods tolerate a node that is not ready, unless they say so themselves."""
    event_ttl_s: Annotated[int, POSITIVE] = 3600
    """How long events are kept."""
    compaction_interval_s: Annotated[float, POSITIVE] = compactor.INTERVAL_S
    """How often the store forgets old revisions."""
    config_reload_s: Annotated[float, POSITIVE] = followed_file.INTERVAL_S
    """How often files are read anew."""
    shutdown_delay_s: float = 0.0
    """How long it goes on serving after it has left the endpoints."""
