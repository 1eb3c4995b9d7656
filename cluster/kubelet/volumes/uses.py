"""Finds the volumes of a pod that its containers use. This module performs no I/O."""

from __future__ import annotations

from cluster.kubelet.pods import pod_worker
from cluster.machinery.meta import Object


def names_in(pod: Object, field: str) -> set[str]:
    """Return the volumes that containers list in `field`: volumeMounts or volumeDevices."""
    containers = pod_worker.all_containers(pod)
    return {use["name"] for container in containers for use in container.get(field) or ()}


def without_unused_volumes(pod: Object) -> Object:
    """Return the pod without the volumes that no container uses, whose sources need not exist."""
    used = names_in(pod, "volumeMounts") | names_in(pod, "volumeDevices")
    for container in pod_worker.all_containers(pod):
        for variable in container.get("env") or ():
            if file := (variable.get("valueFrom") or {}).get("fileKeyRef"):
                used.add(file["volumeName"])
    volumes = [volume for volume in pod["spec"].get("volumes") or () if volume["name"] in used]
    return {**pod, "spec": {**pod["spec"], "volumes": volumes}}
