"""The fields of a KubeSchedulerConfiguration, including the arguments of built-in plugins."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from cluster.machinery import config_files
from cluster.machinery.config_files import FieldError
from cluster.scheduler.plugins.node_affinity import PREFERRED, REQUIRED
from cluster.scheduler.plugins.registry import Registry


def _untyped(names: str) -> dict[str, Any]:
    """Declare fields that have no effect, or whose readers validate the values."""
    return dict.fromkeys(names.split(), object)


_HEAD = _untyped("apiVersion kind")
_WEIGHTS = [{"name": str, "weight": int}]
_SHAPE = [_untyped("utilization score")]
_EXPRESSIONS = [_untyped("key operator values")]
_TERM = {"matchExpressions": _EXPRESSIONS, "matchFields": _EXPRESSIONS}
_CONSTRAINT = _untyped(
    "maxSkew topologyKey whenUnsatisfiable labelSelector matchLabelKeys minDomains "
    "nodeAffinityPolicy nodeTaintsPolicy"
)
_ARGUMENTS: dict[str, dict[str, Any]] = {
    "DefaultPreemption": {"minCandidateNodesPercentage": int, "minCandidateNodesAbsolute": int},
    "DynamicResources": _untyped("filterTimeout bindingTimeout"),
    "InterPodAffinity": {"hardPodAffinityWeight": int, "ignorePreferredTermsOfExistingPods": bool},
    "NodeAffinity": {
        "addedAffinity": {
            REQUIRED: {"nodeSelectorTerms": [_TERM]},
            PREFERRED: [{"weight": int, "preference": _TERM}],
        }
    },
    "NodeResourcesBalancedAllocation": {"resources": [_untyped("name weight")]},
    "NodeResourcesFit": {
        "ignoredResources": [str],
        "ignoredResourceGroups": [str],
        "scoringStrategy": {
            "type": str,
            "resources": _WEIGHTS,
            "requestedToCapacityRatio": {"shape": _SHAPE},
        },
    },
    "PodTopologySpread": {"defaultingType": str, "defaultConstraints": [_CONSTRAINT]},
    "VolumeBinding": {"bindTimeoutSeconds": float, "shape": _SHAPE},
}
_PROFILE = {
    "schedulerName": str,
    "percentageOfNodesToScore": object,
    "plugins": {"*": {"enabled": _WEIGHTS, "disabled": _WEIGHTS}},
    "pluginConfig": [{"name": str, "args": {"*": object}}],
}
_EXTENDER = {
    **_untyped("urlPrefix filterVerb preemptVerb prioritizeVerb bindVerb enableHTTPS httpTimeout"),
    "ignorable": bool,
    "nodeCacheCapable": bool,
    "weight": int,
    "tlsConfig": _untyped("insecure serverName certFile keyFile caFile certData keyData caData"),
    "managedResources": [{"name": str, "ignoredByScheduler": object}],
}
_FIELDS = {
    **_HEAD,
    **_untyped("parallelism percentageOfNodesToScore delayCacheUntilActive"),
    **_untyped("enableProfiling enableContentionProfiling"),
    "clientConnection": _untyped("kubeconfig acceptContentTypes contentType qps burst"),
    "leaderElection": _untyped(
        "leaderElect leaseDuration renewDeadline retryPeriod resourceLock resourceName "
        "resourceNamespace"
    ),
    "profiles": [_PROFILE],
    "extenders": [_EXTENDER],
    "podInitialBackoffSeconds": float,
    "podMaxBackoffSeconds": float,
}


def check_types(document: Mapping[str, Any]) -> None:
    """Raise FieldError if a field has the wrong type."""
    config_files.check(document, _FIELDS)
    for place, entry in _plugin_entries(document):
        if entry.get("args"):
            config_files.check(
                entry["args"], _ARGUMENTS.get(entry.get("name", ""), {}), f"{place}.args"
            )


def ignored_fields(document: Mapping[str, Any], registry: Registry) -> Iterator[FieldError]:
    """Yield a warning for each unknown field, unknown plugin or unused scoring shape.

    kube-scheduler rejects unknown fields, but existing clusters have such configurations.
    """
    yield from config_files.unknown_fields(document, _FIELDS)
    built_in = Registry()
    for place, entry in _plugin_entries(document):
        name = entry.get("name", "")
        match entry:
            case {"args": {"scoringStrategy": {"requestedToCapacityRatio": dict()} as strategy}}:
                if strategy.get("type") != "RequestedToCapacityRatio":
                    field = f"{place}.args.scoringStrategy.requestedToCapacityRatio"
                    yield FieldError(field, f"{field} needs type: RequestedToCapacityRatio")
        if name in built_in:
            arguments = _HEAD | _ARGUMENTS.get(name, {})
            yield from config_files.unknown_fields(entry.get("args"), arguments, f"{place}.args")
        elif name != "*" and name not in registry:
            yield FieldError(
                place, f'{place}: unknown plugin "{name}"; correct or remove the entry'
            )


def _plugin_entries(document: Mapping[str, Any]) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Yield the path and content of each entry that configures or disables a plugin."""
    for number, profile in enumerate(document.get("profiles") or ()):
        lists = {"pluginConfig": profile.get("pluginConfig")}
        for point, plugins in (profile.get("plugins") or {}).items():
            lists[f"plugins.{point}.disabled"] = (plugins or {}).get("disabled")
        for name, entries in lists.items():
            for index, entry in enumerate(entries or ()):
                yield f"profiles[{number}].{name}[{index}]", entry
