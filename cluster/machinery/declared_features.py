"""Features that nodes declare in their status, and that pods and pod updates require.

A pod is scheduled only to nodes that declare the features it needs. An update is rejected if it
needs a feature that the pod's node lacks. This follows upstream's nodedeclaredfeatures package.
"""

from __future__ import annotations

from cluster.machinery.meta import Object

HOST_NETWORK_USERS = "UserNamespacesHostNetworkSupport"
RESIZED_INIT_CONTAINERS = "InPlacePodVerticalScalingInitContainers"
RESIZED_PODS = "InPlacePodLevelResourcesVerticalScaling"
RESTARTED_PODS = "RestartAllContainersOnContainerExits"
WEB_SOCKETS = "ExtendWebSocketsToKubelet"

OWN = tuple(sorted((RESIZED_INIT_CONTAINERS, RESIZED_PODS, RESTARTED_PODS, WEB_SOCKETS)))
"""The features that raykube's nodes declare."""
OFFLINE_PODS, READ_ONLY = "RaykubeOfflinePods", "RaykubeReadOnlyMounts"
"""raykube's own features, which depend on a node's runtime and host."""
OFFLINE_ANNOTATION = "raykube.dev/offline"
VOLUME_PREFIX = "raykube-mount-"
"""Begins the names of the volumes from the option `mounts` of `Cluster.run`."""
STRICT_ANNOTATION = "raykube.dev/strict-isolation"
"""With the value "true", a security setting that a node would ignore is an error."""


def is_offline(pod: Object) -> bool:
    """Return whether a pod may have only a loopback interface. A misspelled value fails closed."""
    annotations = pod["metadata"].get("annotations") or {}
    return bool(annotations.get(OFFLINE_ANNOTATION, "false") != "false")


def of_node(node: Object) -> frozenset[str]:
    return frozenset((node.get("status") or {}).get("declaredFeatures") or ())


def needed_to_run(spec: Object) -> frozenset[str]:
    """Return the features that a node needs to run a pod with this spec."""
    found = set()
    if spec.get("hostNetwork") and spec.get("hostUsers") is False:
        found.add(HOST_NETWORK_USERS)
    for container in (*(spec.get("containers") or ()), *(spec.get("initContainers") or ())):
        for rule in container.get("restartPolicyRules") or ():
            if rule.get("action") == "RestartAllContainers":
                found.add(RESTARTED_PODS)
    return frozenset(found)


def needed_to_change(new: Object, old: Object) -> frozenset[str]:
    """Return the features that a node needs to apply this change to a running pod."""
    found = set()
    if (new.get("resources") or {}) != (old.get("resources") or {}):
        found.add(RESIZED_PODS)
    for after, before in zip(
        new.get("initContainers") or (), old.get("initContainers") or (), strict=False
    ):
        is_sidecar = before.get("restartPolicy") == "Always"
        if not is_sidecar and after.get("resources") != before.get("resources"):
            found.add(RESIZED_INIT_CONTAINERS)
    return frozenset(found)
