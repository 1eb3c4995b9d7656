"""Translates kube-apiserver's flags into the settings of our API server.

This module does no I/O.
"""

from __future__ import annotations

import difflib
import os
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from cluster.lab.envtest.options import parse_flags
from cluster.machinery import feature_gates, runtime_config
from cluster.machinery.durations import seconds
from cluster.machinery.release import MAJOR, MINOR

Values = Sequence[str]


def _last(values: Values) -> str:
    return values[-1]


def _list(values: Values) -> list[str]:
    return [each.strip() for value in values for each in value.split(",") if each.strip()]


def _bool(values: Values) -> bool:
    return feature_gates.parse_bool(values[-1], "invalid value")


def _int(values: Values) -> int:
    return int(values[-1])


def _seconds(values: Values) -> float:
    return seconds(values[-1])


def _pairs(values: Values) -> dict[str, str]:
    return dict(value.partition("=")[::2] for value in values)


def _sni_pairs(values: Values) -> list[dict[str, Any]]:
    pairs = []
    for files, _, names in (value.partition(":") for value in values):
        if len(paths := _list([files])) != 2:
            raise ValueError(f"expected CERT,KEY or CERT,KEY:NAME,..., found {files!r}")
        pairs.append({"cert": paths[0], "key": paths[1], "names": _list([names])})
    return pairs


HONOURED: dict[str, tuple[str, Callable[[Values], Any]]] = {
    "admission-control-config-file": ("admission_control_config_file", _last),
    "advertise-address": ("advertise_address", _last),
    "anonymous-auth": ("anonymous", _bool),
    "api-audiences": ("service_account.audiences", _list),
    "audit-log-maxbackup": ("audit.max_backups", _int),
    "audit-log-maxsize": ("audit.max_size_bytes", lambda values: _int(values) << 20),
    "audit-log-mode": ("audit.log_mode", _last),
    "audit-log-path": ("audit.log", _last),
    "audit-policy-file": ("audit.policy", _last),
    "audit-webhook-config-file": ("audit.webhook.kubeconfig", _last),
    "audit-webhook-mode": ("audit.webhook.mode", _last),
    "authentication-config": ("authentication_config", _last),
    "authentication-token-webhook-cache-ttl": ("token_webhook.ttl_s", _seconds),
    "authentication-token-webhook-config-file": ("token_webhook.kubeconfig", _last),
    "authorization-config": ("authorization_config", _last),
    "authorization-mode": ("authorization_modes", _list),
    "authorization-policy-file": ("authorization_policy_file", _last),
    "authorization-webhook-cache-authorized-ttl": ("authorization_webhook.allowed_ttl_s", _seconds),
    "authorization-webhook-cache-unauthorized-ttl": ("authorization_webhook.other_ttl_s", _seconds),
    "authorization-webhook-config-file": ("authorization_webhook.kubeconfig", _last),
    "client-ca-file": ("tls.ca", _last),
    "disable-admission-plugins": ("disable_admission_plugins", _list),
    "egress-selector-config-file": ("egress_selector_config", _last),
    "enable-admission-plugins": ("enable_admission_plugins", _list),
    "encryption-provider-config": ("encryption", _last),
    "etcd-compaction-interval": ("compaction_interval_s", lambda values: _seconds(values) or 1e9),
    "event-ttl": ("event_ttl_s", _seconds),
    "feature-gates": ("feature_gates", lambda values: _gates(_list(values))),
    "kubelet-certificate-authority": ("kubelet_tls.ca", _last),
    "kubelet-client-certificate": ("kubelet_tls.cert", _last),
    "kubelet-client-key": ("kubelet_tls.key", _last),
    "max-mutating-requests-inflight": ("max_requests_inflight.mutating", _int),
    "max-requests-inflight": ("max_requests_inflight.reading", _int),
    "oidc-ca-file": ("oidc.ca_file", _last),
    "oidc-client-id": ("oidc.client_id", _last),
    "oidc-groups-claim": ("oidc.groups_claim", _last),
    "oidc-groups-prefix": ("oidc.groups_prefix", _last),
    "oidc-issuer-url": ("oidc.issuer_url", _last),
    "oidc-required-claim": ("oidc.required_claims", _pairs),
    "oidc-signing-algs": ("oidc.signing_algs", _list),
    "oidc-username-claim": ("oidc.username_claim", _last),
    "oidc-username-prefix": ("oidc.username_prefix", _last),
    "proxy-client-cert-file": ("proxy_client.cert", _last),
    "proxy-client-key-file": ("proxy_client.key", _last),
    "requestheader-allowed-names": ("request_header.allowed_names", _list),
    "requestheader-client-ca-file": ("request_header.ca", _last),
    "requestheader-extra-headers-prefix": ("request_header.extra_header_prefixes", _list),
    "requestheader-group-headers": ("request_header.group_headers", _list),
    "requestheader-uid-headers": ("request_header.uid_headers", _list),
    "requestheader-username-headers": ("request_header.username_headers", _list),
    "runtime-config": ("runtime_config", lambda values: runtime_config.parse(",".join(values))),
    "service-account-extend-token-expiration": ("service_account.extend_expiration", _bool),
    "service-account-issuer": ("service_account.issuer", lambda values: values[0]),
    "service-account-jwks-uri": ("service_account.jwks_uri", _last),
    "service-account-max-token-expiration": ("service_account.max_expiration_s", _seconds),
    "service-account-key-file": ("service_account.keys", list),
    "service-account-signing-endpoint": ("service_account.signing_endpoint", _last),
    "service-account-signing-key-file": ("service_account.key", _last),
    "service-cluster-ip-range": ("service_cidr", _last),
    "shutdown-delay-duration": ("shutdown_delay_s", _seconds),
    "strict-transport-security-directives": ("strict_transport_security", _list),
    "tls-cert-file": ("tls.cert", _last),
    "tls-private-key-file": ("tls.key", _last),
    "tls-sni-cert-key": ("tls_sni", _sni_pairs),
    "token-auth-file": ("token_file", _last),
    "tracing-config-file": ("tracing_config", _last),
}
"""Maps a flag to the path of its setting, and to the parser of its values."""
_UNLIMITED_SEATS = 1_000_000
_OF_PROCESS = ("bind-address", "secure-port", "cert-dir", "etcd-servers", "v")
_VERSIONS = (f"{MAJOR}.{MINOR}", f"kube={MAJOR}.{MINOR}")
FIXED: dict[str, tuple[str, ...]] = {
    "admission-control": (),
    "aggregator-reject-forwarding-redirect": ("true",),
    "allow-privileged": ("true",),
    "audit-log-format": ("json",),
    "audit-log-version": ("audit.k8s.io/v1",),
    "audit-webhook-version": ("audit.k8s.io/v1",),
    "authentication-token-webhook-version": ("v1",),
    "authorization-webhook-version": ("v1",),
    "cors-allowed-origins": (),
    "default-not-ready-toleration-seconds": ("300",),
    "default-unreachable-toleration-seconds": ("300",),
    "emulated-version": _VERSIONS,
    "enable-bootstrap-token-auth": ("true",),
    "enable-garbage-collector": ("true",),
    "etcd-prefix": ("/registry",),
    "kubernetes-service-node-port": ("0",),
    "min-compatibility-version": (),
    "service-account-lookup": ("true",),
    "service-node-port-range": ("30000-32767",),
    "storage-backend": ("etcd3",),
}
"""Flags that change results, with the only values that raykube implements."""
_IGNORED = """
    allow-metric-labels allow-metric-labels-manifest apiserver-count audit-log-batch-buffer-size
    audit-log-batch-max-size audit-log-batch-max-wait audit-log-batch-throttle-burst
    audit-log-batch-throttle-enable audit-log-batch-throttle-qps audit-log-compress audit-log-maxage
    audit-log-truncate-enabled audit-log-truncate-max-batch-size
    audit-log-truncate-max-event-size audit-webhook-batch-buffer-size audit-webhook-batch-max-size
    audit-webhook-batch-max-wait audit-webhook-batch-throttle-burst
    audit-webhook-batch-throttle-enable audit-webhook-batch-throttle-qps
    audit-webhook-initial-backoff audit-webhook-truncate-enabled
    audit-webhook-truncate-max-batch-size audit-webhook-truncate-max-event-size contention-profiling
    coordinated-leadership-lease-duration coordinated-leadership-renew-deadline
    coordinated-leadership-retry-period debug-socket-path default-watch-cache-size
    delete-collection-workers disable-http2-serving disabled-metrics emulation-forward-compatible
    enable-aggregator-routing enable-logs-handler enable-priority-and-fairness
    encryption-provider-config-automatic-reload endpoint-reconciler-type etcd-cafile etcd-certfile
    etcd-count-metric-poll-period etcd-db-metric-poll-interval etcd-healthcheck-timeout etcd-keyfile
    etcd-readycheck-timeout etcd-servers-overrides external-hostname goaway-chance
    http2-max-streams-per-connection kubelet-port kubelet-preferred-address-types
    kubelet-read-only-port kubelet-timeout lease-reuse-duration-seconds livez-grace-period
    log-flush-frequency log-json-info-buffer-size log-json-split-stream log-text-info-buffer-size
    log-text-split-stream logging-format max-connection-bytes-per-sec
    min-request-timeout peer-advertise-ip peer-advertise-port peer-ca-file
    permit-address-sharing permit-port-sharing profiling request-timeout
    runtime-config-emulation-forward-compatible show-hidden-metrics-for-version
    shutdown-send-retry-after shutdown-watch-termination-grace-period storage-initialization-timeout
    storage-media-type tls-cipher-suites tls-curve-preferences
    tls-min-version vmodule watch-cache watch-cache-sizes
"""
IGNORED = frozenset(_IGNORED.split())
"""Flags that tune upstream's implementation, and do not change API objects."""
_SWITCHED_BY = {
    "audit": "policy",
    "authorization_webhook": "kubeconfig",
    "oidc": "issuer_url",
    "request_header": "ca",
    "token_webhook": "kubeconfig",
}
"""Sections of the settings, each with the key without which the feature is off."""
_INERT_PLUGINS = frozenset(
    {"AlwaysAdmit", "ClusterTrustBundleAttest", "JobValidation", "PodGroupProtection"}
    | {"PodGroupWorkloadExists"}
)
"""Upstream's admission plugins that do nothing with the default feature gates."""
_UPSTREAM_GATES = {"MaxUnavailableStatefulSet": False}
"""Upstream's defaults for the gates that a raykube cluster enables."""


@dataclass(frozen=True)
class Translation:
    settings: dict[str, Any]
    """`tls` lacks the files that no flag names."""
    warnings: list[str]
    cert_dir: str
    etcd_servers: str
    verbose: bool


def translate(words: Sequence[str], *, whole_cluster: bool) -> Translation:
    """Translate flags to settings.

    Raises ValueError for an unknown, invalid or unsupported flag.
    """
    flags = parse_flags(words)
    settings: dict[str, Any] = {
        "name": "api-server",
        "service_cidr": "10.0.0.0/24",
        "service_account": {},
        "request_header": {"uid_headers": []},
        "tls": {},
    }
    warnings = []
    for name, values in flags.items():
        if name in HONOURED:
            _set(settings, name, values)
        elif name in IGNORED:
            warnings.append(f"ignoring --{name}: raykube does not have this setting")
        elif name not in _OF_PROCESS:
            _check_fixed(name, values[-1])
    if "allow-privileged" not in flags:
        warnings.append("privileged containers are allowed, although --allow-privileged is not set")
    if len(flags.get("service-account-issuer", ())) > 1:
        warnings.append("only the first --service-account-issuer is accepted in tokens")
    if "etcd-servers" not in flags:
        raise ValueError("--etcd-servers must be specified")
    warnings += feature_gates.check(settings.get("feature_gates", {}), whole_cluster=whole_cluster)
    settings["feature_gates"] = _UPSTREAM_GATES | settings.get("feature_gates", {})
    settings["runtime_config"], more = runtime_config.resolve(settings.get("runtime_config", {}))
    last = {name: values[-1] for name, values in flags.items()}
    _complete_address(
        settings, last.get("bind-address", "0.0.0.0"), last.get("secure-port", "6443")
    )
    _complete_sections(settings)
    _complete_admission(settings)
    if not settings.setdefault("kubelet_tls", {}).setdefault("ca", "") and whole_cluster:
        del settings["kubelet_tls"]  # Simulated nodes serve HTTP. Others get unverified HTTPS.
    _complete_authorization(settings)
    cert_dir = os.path.abspath(last.get("cert-dir", "."))
    verbose = last.get("v", "0") != "0"
    return Translation(settings, warnings + more, cert_dir, last["etcd-servers"], verbose)


def _set(settings: dict[str, Any], name: str, values: Values) -> None:
    path, parse = HONOURED[name]
    *sections, key = path.split(".")
    for section in sections:
        settings = settings.setdefault(section, {})
    try:
        settings[key] = parse(values)
    except ValueError as error:
        raise ValueError(f"--{name}: {error}") from None


def _gates(entries: Values) -> dict[str, bool]:
    return feature_gates.parse(",".join(entry.removeprefix("kube:") for entry in entries))


def _check_fixed(name: str, value: str) -> None:
    if name not in FIXED:
        near = difflib.get_close_matches(name, [*HONOURED, *FIXED, *IGNORED, *_OF_PROCESS], 1, 0.85)
        raise ValueError(
            f"unknown flag: --{name}" + (f"; did you mean --{near[0]}?" if near else "")
        )
    if value and value.lower() not in FIXED[name]:
        remedy = f"use --{name}={FIXED[name][0]}" if FIXED[name] else "remove the flag"
        text = f"--{name}={value} is not supported, and ignoring it would change results"
        raise ValueError(f"{text}; {remedy}")


def _complete_address(settings: dict[str, Any], host: str, port: str) -> None:
    if not port.isdecimal() or not 0 < int(port) < 65536:
        raise ValueError(f"--secure-port: expected a port from 1 to 65535, found {port!r}")
    settings["address"] = f"{host}:{port}"
    if host in ("0.0.0.0", "::"):
        settings.setdefault("advertise_address", "127.0.0.1")


def _complete_sections(settings: dict[str, Any]) -> None:
    if limits := settings.pop("max_requests_inflight", None):
        seats = limits.get("reading", 400) + limits.get("mutating", 200)
        settings["max_requests_inflight"] = seats or _UNLIMITED_SEATS
    audit = settings.get("audit", {})
    audit.setdefault("log_mode", "blocking")
    if audit.get("log") == "-":
        audit.update(log="/dev/stdout", max_size_bytes=sys.maxsize)  # It must never be rotated.
    if not audit.get("webhook", {}).get("kubeconfig"):
        audit.pop("webhook", None)
        if not audit.get("log"):
            audit.clear()
    for section, key in _SWITCHED_BY.items():
        if not settings.get(section, {}).get(key):
            settings.pop(section, None)
    if "oidc" in settings:
        if not settings["oidc"].get("client_id"):
            raise ValueError("--oidc-issuer-url needs --oidc-client-id")
        settings["oidc"] = [settings["oidc"]]


def _complete_admission(settings: dict[str, Any]) -> None:
    enabled = {*settings.get("enable_admission_plugins", ())} - _INERT_PLUGINS
    disabled = {*settings.get("disable_admission_plugins", ())} - _INERT_PLUGINS - {"AlwaysDeny"}
    # Our clusters enable NodeRestriction as kubeadm does, but kube-apiserver alone does not.
    settings["enable_admission_plugins"] = sorted(enabled)
    settings["disable_admission_plugins"] = sorted(disabled | ({"NodeRestriction"} - enabled))


def _complete_authorization(settings: dict[str, Any]) -> None:
    if settings.get("authorization_config"):
        if settings.get("authorization_modes"):
            raise ValueError("--authorization-config and --authorization-mode exclude each other")
        return
    modes = settings["authorization_modes"] = settings.get("authorization_modes") or ["AlwaysAllow"]
    if "AlwaysAllow" in modes and not settings.get("authentication_config"):
        settings["anonymous"] = False  # Upstream never lets anonymous users do everything.
