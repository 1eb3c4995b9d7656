"""Translates a KubeletConfiguration into this kubelet's settings.

In addition to the standard fields, raykube accepts `shipLogs` and `shipMetrics` (`{url, format,
headers, ca, period_s}`), `imageCredentialProviders` (`{config, binDir}`) and `imageMaximumSize`.
This module performs no I/O.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Mapping
from typing import Any

from cluster.kubelet.cpus import numa
from cluster.kubelet.cpus.settings import CpuSettings, check, reserved_count
from cluster.kubelet.eviction import thresholds
from cluster.kubelet.images.collection import Thresholds
from cluster.kubelet.images.verification import Verification
from cluster.kubelet.shipping import metric_shipper, shipper
from cluster.machinery import durations, quantity
from cluster.machinery.config_files import FieldError, check_kind
from cluster.machinery.meta import Object

KIND = ("kubelet.config.k8s.io/v1beta1", "KubeletConfiguration")


def _seconds(given: Any) -> float:
    """Parse a number of seconds or a Go duration."""
    if isinstance(given, int | float):
        return float(given)
    return durations.seconds(str(given))


def _graces(values: Mapping[str, Any]) -> dict[str, float]:
    return {signal: _seconds(text) for signal, text in values.items()}


def _amounts(values: Mapping[str, Any]) -> dict[str, str]:
    for text in values.values():
        quantity.parse(text)
    return {name: str(text) for name, text in values.items()}


def _texts(values: Mapping[str, Any]) -> dict[str, str]:
    return {name: str(text) for name, text in values.items()}


def _checked(check: Callable[[Mapping[str, Any]], object]) -> Callable[[Any], Object]:
    """Return a converter that validates a value with `check` and leaves it unchanged."""

    def convert(values: Any) -> Object:
        check(values)
        return dict(values)

    return convert


def _commands(given: Mapping[str, Any]) -> dict[str, list[str]]:
    for name, words in given.items():
        if not (isinstance(words, list) and words and all(isinstance(w, str) for w in words)):
            raise ValueError(f"expected a list with the program and its options for {name}")
    return dict(given)


def _size(given: Any) -> int:
    if (size_bytes := quantity.value(given)) <= 0:
        raise ValueError("expected a positive size, such as 200Gi")
    return size_bytes


def _count(given: Any) -> str:
    return str(int(given))


def _backoff(given: Mapping[str, Any]) -> float:
    """Parse `crashLoopBackOff`."""
    if set(given) - {"maxContainerRestartPeriod"}:
        raise ValueError("the only supported field is maxContainerRestartPeriod")
    return _seconds(given["maxContainerRestartPeriod"])


def _alignment(given: Any) -> str:
    if given not in numa.POLICIES:
        raise ValueError(f"expected one of {', '.join(numa.POLICIES)}")
    return str(given)


def _swap(given: Mapping[str, Any]) -> bool:
    behavior = given.get("swapBehavior") or "NoSwap"
    if behavior not in ("NoSwap", "LimitedSwap"):
        raise ValueError("swapBehavior is NoSwap or LimitedSwap")
    return bool(behavior == "LimitedSwap")


def _providers(given: Mapping[str, Any]) -> Object:
    """Parse `imageCredentialProviders`. Upstream uses kubelet flags for these settings."""
    if set(given) != {"config", "binDir"}:
        raise ValueError("expected the fields config (a file) and binDir (the plugin directory)")
    return {"config": os.path.abspath(given["config"]), "folder": os.path.abspath(given["binDir"])}


_FIELDS: Mapping[str, tuple[str, Callable[[Any], Any]]] = {
    "evictionHard": ("eviction_hard", _texts),
    "evictionSoft": ("eviction_soft", _texts),
    "evictionSoftGracePeriod": ("eviction_soft_grace_s", _graces),
    "evictionMinimumReclaim": ("eviction_minimum_reclaim", _texts),
    "evictionPressureTransitionPeriod": ("eviction_transition_s", _seconds),
    "evictionMaxPodGracePeriod": ("eviction_grace_max_s", _seconds),
    "kubeReserved": ("kube_reserved", _amounts),
    "systemReserved": ("system_reserved", _amounts),
    "maxPods": ("capacity.pods", _count),
    "crashLoopBackOff": ("backoff_max_s", _backoff),
    "imageGCHighThresholdPercent": ("image_gc.high_percent", int),
    "imageGCLowThresholdPercent": ("image_gc.low_percent", int),
    "imageMinimumGCAge": ("image_gc.min_age_s", _seconds),
    "imageMaximumGCAge": ("image_gc.max_age_s", _seconds),
    "imageMaximumSize": ("image_size_bytes_max", _size),
    "imagePullCredentialsVerificationPolicy": ("image_credentials.policy", str),
    "preloadedImagesVerificationAllowlist": ("image_credentials.allowlist", list),
    "imageCredentialProviders": ("credential_providers", _providers),
    "containerLogMaxSize": ("log_size_bytes_max", quantity.value),
    "containerLogMaxFiles": ("log_files_max", int),
    "cpuManagerPolicy": ("cpu_manager.policy", str),
    "cpuManagerPolicyOptions": ("cpu_manager.options", dict),
    "reservedSystemCPUs": ("cpu_manager.reserved", str),
    "topologyManagerPolicy": ("alignment", _alignment),
    "memorySwap": ("may_swap", _swap),
    "podPidsLimit": ("pod_pids_max", int),
    "allowedUnsafeSysctls": ("unsafe_sysctls", list),
    "ociHandlers": ("oci_handlers", _commands),
    "cgroupsPerQOS": ("cgroups", bool),
    "resolvConf": ("resolv_conf", str),
    "staticPodPath": ("static_pod_path", str),
    "fileCheckFrequency": ("static_pod_period_s", _seconds),
    "shutdownGracePeriod": ("shutdown_grace_s", _seconds),
    "shutdownGracePeriodCriticalPods": ("shutdown_grace_critical_s", _seconds),
    "nodeStatusUpdateFrequency": ("status_s", _seconds),
    "nodeLeaseDurationSeconds": ("lease_s", _seconds),
    "enableSystemLogQuery": ("log_query", bool),
    "shipLogs": ("ship_logs", _checked(shipper.target)),
    "shipMetrics": ("ship_metrics", _checked(metric_shipper.target)),
}

_TYPES: Mapping[Callable[[Any], Any], Any] = {
    bool: bool,
    int: int,
    _count: int,
    str: str,
    _seconds: str,
    list: [str],
    **{convert: {"*": str} for convert in (_texts, _graces, _amounts, _backoff, _swap, _providers)},
}
FIELDS = {name: _TYPES.get(convert, object) for name, (_, convert) in _FIELDS.items()}
"""The types of a file's fields, which follow from their conversions."""

_ONLY: Mapping[str, tuple[Any, ...]] = {
    "memoryManagerPolicy": ("None",),
    "topologyManagerScope": ("container", "pod"),
    "failSwapOn": (False,),
}
"""Fields that accept only the values that describe raykube's fixed behaviour: no memory manager,
pod-scoped topology alignment, and no failure on nodes with swap.
"""


def parse(given: Object) -> Object:
    """Return settings for `Kubelet`. Raises ValueError for unknown or invalid fields."""
    check_kind(given, KIND[1], KIND[:1])
    found: Object = {}
    for name, value in given.items():
        if name in ("apiVersion", "kind"):
            continue
        if name in _ONLY:
            if value not in _ONLY[name]:
                known = " and ".join(map(json.dumps, _ONLY[name]))
                raise FieldError(name, f"{name}: only {known} is supported")
            continue
        if name not in _FIELDS:
            known = ", ".join(sorted(_FIELDS))
            raise FieldError(name, f"{name} is not supported here; expected one of {known}")
        key, convert = _FIELDS[name]
        try:
            _put(found, key, convert(value))
        except (ValueError, TypeError, AttributeError, KeyError) as error:
            raise FieldError(name, f"{name}: {error}") from None
    thresholds.parse(found)
    Thresholds(**found.get("image_gc", {}))
    Verification(**found.get("image_credentials", {}))
    reserved = reserved_count(found.get("kube_reserved"), found.get("system_reserved"))
    check(CpuSettings(**found.get("cpu_manager", {})), reserved)
    return found


async def page(config: Mapping[str, Any]) -> tuple[bytes, str]:
    """Serve `/configz`: the kubelet's configuration in upstream's format."""
    told = {"apiVersion": KIND[0], "kind": KIND[1]}
    told |= {name: known[0] for name, known in _ONLY.items()} | tell(config)
    return json.dumps({"kubeletconfig": told}).encode(), "application/json"


def tell(config: Mapping[str, Any]) -> Object:
    """Convert settings back to KubeletConfiguration fields, omitting unset ones."""
    found = {}
    for name, (key, convert) in _FIELDS.items():
        group, _, part = key.rpartition(".")
        value = (config.get(group) or {}).get(part) if group else config.get(key)
        if value is not None and name not in _SECRET:
            found[name] = _BACK.get(convert, lambda given: given)(value)
    return found


_SECRET = ("shipLogs", "shipMetrics")
"""These fields may contain passwords in their headers."""
_BACK: Mapping[Callable[[Any], Any], Callable[[Any], Any]] = {
    _seconds: lambda value: f"{value:g}s",
    _graces: lambda values: {signal: f"{value:g}s" for signal, value in values.items()},
    _backoff: lambda value: {"maxContainerRestartPeriod": f"{value:g}s"},
    _providers: lambda value: {"config": value["config"], "binDir": value["folder"]},
    _swap: lambda value: {"swapBehavior": "LimitedSwap" if value else "NoSwap"},
    _count: int,
    quantity.value: str,
    _size: str,
}


def _put(found: Object, key: str, value: Any) -> None:
    """Store a setting. The key `group.name` goes into a nested mapping."""
    group, _, name = key.rpartition(".")
    (found.setdefault(group, {}) if group else found)[name] = value
