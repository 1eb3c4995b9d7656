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
    """Name of this server."""
    address: str
    """`host:port` to listen on."""
    advertise_address: str = ""
    """The host that clients use to reach the server, if it differs from `address`."""
    address_for_pods: str = ""
    """An additional host to listen on, as soon as a node has created that address."""
    control_plane_endpoint: str = ""
    """`host:port` that the API servers of one host share. Each listens on it once it is ready, and
    the kernel distributes the connections.
    """
    also_on_localhost: bool = False
    """Whether to listen on the port of `address` at 127.0.0.1 too, if that port is free."""
    localhost_port: int = 0
    """An additional port on 127.0.0.1. It is shared like `control_plane_endpoint`, if set."""
    tls: Section
    """The serving certificate: the files `ca`, `cert`, `key`."""
    tls_sni: Sequence[Section] = ()
    """Certificates for other host names: `cert`, `key`, and `names` (by default its own)."""
    strict_transport_security: Sequence[str] = ()
    """Directives of the Strict-Transport-Security header, such as `max-age=31536000`."""
    kubelet_tls: Section | None = None
    """The client certificate for kubelets."""
    proxy_client: Section | None = None
    """The front proxy certificate for aggregated APIs: `cert`, `key`."""
    store: Sequence[str] = ()
    """Addresses of the store's members."""
    store_id: str = ""
    """The store's ID. Another store is then refused, as is a revision that has fallen."""
    store_tls: Section | None = None
    """The client certificate for the store."""
    aux_store: Sequence[str] = ()
    """Addresses of the auxiliary store's members. `store_tls` applies to them too."""
    aux_store_id: str = ""
    """Like `store_id`, for the auxiliary store."""
    aux_resources: Sequence[str] = ()
    """The resources in the auxiliary store: `events`, `leases`."""
    service_cidr: str
    """The range for Service addresses until ServiceCIDRs exist, or one range per IP family."""
    name_servers: Sequence[str] = ()
    """Addresses of the cluster DNS, for the Service `kube-dns`."""
    runtime_classes: Sequence[str] = ()
    """RuntimeClasses to create if they are missing, each with the handler of the same name."""
    cluster_info: str = ""
    """The API server URL to publish for joining nodes."""
    service_account: Section | None = None
    """Service account tokens: `issuer`, `key`, `keys`, `audiences` and `extend_expiration` (if
    false, pod tokens are valid for an hour instead of a year). Instead of keys,
    `signing_endpoint` can name the socket of an external signer. `max_expiration_s` limits
    requested lifetimes, and `jwks_uri` is published instead of this server's own.
    """
    token_file: str = ""
    """Like upstream's `--token-auth-file`."""
    token_webhook: Section | None = None
    """A webhook that authenticates bearer tokens: `kubeconfig`, `ttl_s`."""
    request_header: Section | None = None
    """Authenticating front proxies: `ca`, `allowed_names`, `username_headers` and so on."""
    oidc: Sequence[Section] = ()
    """Token issuers. Each is configured with the names of upstream's `--oidc-*` flags."""
    anonymous: bool | None = None
    """Whether anonymous requests are allowed. Allowed unless set to false."""
    authentication_config: str = ""
    """Path of an AuthenticationConfiguration, which replaces `oidc` and `anonymous`."""
    authorization_modes: Sequence[str] = ()
    """As upstream's `authorization-mode`. By default Node, RBAC, and the two below if set."""
    authorization_policy_file: str = ""
    """Path of an ABAC policy file."""
    authorization_webhook: Section | None = None
    """A webhook that runs after RBAC: `kubeconfig`, `timeout_s`, `allowed_ttl_s`, `other_ttl_s`."""
    authorization_config: str = ""
    """Path of an AuthorizationConfiguration, which replaces `authorization_webhook`."""
    encryption: str = ""
    """Path of an EncryptionConfiguration."""
    audit: Section | None = None
    """`policy`, `log`, `max_size_bytes`, `max_backups`, `webhook: {kubeconfig, mode}`."""
    tracing_config: str = ""
    """Path of a TracingConfiguration. Request spans are sent to its collector."""
    egress_selector_config: str = ""
    """Path of an EgressSelectorConfiguration, with Direct or HTTPConnect connections."""
    enable_admission_plugins: Sequence[str] = ()
    """Like upstream's flag of the same name."""
    disable_admission_plugins: Sequence[str] = ()
    """Like upstream's flag of the same name."""
    admission_control_config_file: str = ""
    """Like upstream's flag of the same name."""
    runtime_config: Sequence[str] = ()
    """Beta versions to serve, such as `admissionregistration.k8s.io/v1beta1`."""
    feature_gates: Mapping[str, bool] | None = None
    """Kubernetes' feature gates by name. An unsupported value is an error."""
    max_requests_inflight: Annotated[int, POSITIVE] = SEATS
    """The total concurrency limit (seats) that all priority levels share."""
    default_toleration_s: int = 300
    """How long pods tolerate a node that is not ready, unless they set their own toleration."""
    event_ttl_s: Annotated[int, POSITIVE] = 3600
    """How long events are kept."""
    compaction_interval_s: Annotated[float, POSITIVE] = compactor.INTERVAL_S
    """Interval at which old revisions are compacted."""
    config_reload_s: Annotated[float, POSITIVE] = followed_file.INTERVAL_S
    """Interval at which configuration files are reloaded."""
    shutdown_delay_s: float = 0.0
    """How long the server keeps serving after its removal from the Service endpoints."""
