"""The component settings that users may set. All others are derived from the cluster's spec."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from actors.component import ComponentSpec

Settings = Mapping[str, Mapping[str, Any]]
"""Values by component and setting."""


class Settable(NamedTuple):
    class_path: str
    fields: dict[str, Any]
    """The type of each setting, as in `config_files.Fields`."""


_OIDC = {
    "issuer_url": str, "client_id": str, "ca_file": str, "username_claim": str,
    "username_prefix": str, "groups_claim": str, "groups_prefix": str,
    "required_claims": {"*": str}, "signing_algs": [str],
}  # fmt: skip
_API_SERVER = {
    "oidc": [_OIDC],
    "authentication_config": str,
    "anonymous": bool,
    "token_file": str,
    "token_webhook": {"kubeconfig": str, "ttl_s": float},
    "service_account": {
        "issuer": str,
        "audiences": [str],
        "extend_expiration": bool,
        "signing_endpoint": str,
    },
    "authorization_modes": [str],
    "authorization_webhook": {
        "kubeconfig": str,
        "timeout_s": float,
        "allowed_ttl_s": float,
        "other_ttl_s": float,
    },
    "authorization_config": str,
    "authorization_policy_file": str,
    "enable_admission_plugins": [str],
    "disable_admission_plugins": [str],
    "admission_control_config_file": str,
    "audit": {
        "max_size_bytes": int,
        "max_backups": int,
        "webhook": {"kubeconfig": str, "mode": str},
    },
    "tracing_config": str,
    "egress_selector_config": str,
    "strict_transport_security": [str],
    "max_requests_inflight": int,
    "default_toleration_s": int,
    "event_ttl_s": int,
    "compaction_interval_s": float,
    "config_reload_s": float,
    "shutdown_delay_s": float,
}
_MANAGER = {
    "node_grace_s": float,
    "eviction_toleration_s": float,
    "gone_node_grace_s": float,
    "finished_pods_kept": int,
    "default_storage_class": bool,
    "force_detach_s": float,
    "autoscaling_s": float,
    "legacy_token_period_s": float,
}
_STORE = {"quota_bytes": int, "snapshot_entries": int, "hash_check_s": float}
COMPONENTS = {
    "api-server": Settable("cluster.apiserver.server:ApiServer", _API_SERVER),
    "controller-manager": Settable("cluster.controllers.manager:ControllerManager", _MANAGER),
    "scheduler": Settable("cluster.scheduler.scheduler:Scheduler", {"plugins": [str]}),
    "dns": Settable("cluster.dns.server:DnsServer", {"upstreams": [str], "fallthrough": bool}),
    "proxy": Settable("cluster.proxy.server:Proxy", {"max_connections": int}),
    "metrics-server": Settable("cluster.metrics.server:MetricsServer", {"resolution_s": float}),
    "store": Settable("raftstore.member:Member", _STORE),
}


def merged(saved: Settings, changes: Iterable[Settings]) -> dict[str, dict[str, Any]]:
    """Apply changes to saved settings. The value None restores a setting's default."""
    result = {component: dict(values) for component, values in saved.items()}
    for change in changes:
        for component, values in change.items():
            combined = {**result.get(component, {}), **values}
            result[component] = {name: each for name, each in combined.items() if each is not None}
    return {component: values for component, values in result.items() if values}


def applied(component: ComponentSpec, settings: Settings) -> ComponentSpec:
    """Return a component's spec with the user's settings. A mapping extends the derived one."""
    config = dict(component.config)
    for name, values in settings.items():
        for key, value in (
            values.items() if COMPONENTS[name].class_path == component.class_path else ()
        ):
            config[key] = {**config.get(key, {}), **value} if isinstance(value, dict) else value
    return replace(component, config=config)
