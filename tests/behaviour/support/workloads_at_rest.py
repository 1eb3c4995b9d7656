"""A running workload of each kind, whose fields releases may store or serve differently."""

from __future__ import annotations

from node_cluster import IDLE
from patience import eventually

from cluster.handle.cluster import Cluster
from cluster.machinery.meta import Object

NAMESPACE = "at-rest"
KINDS = {"Deployment": "apps", "StatefulSet": "apps", "DaemonSet": "apps", "Job": "batch"}


def _manifest(kind: str, image: str) -> Object:
    container = {
        "name": "main",
        "image": image,
        "command": ["sh", "-c", IDLE],
        # Go serializes the missing divisor as "0", and the missing sources as null.
        "env": [{"name": "CPUS", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}}],
        "volumeMounts": [{"name": "empty", "mountPath": "/empty"}],
    }
    pod: Object = {"containers": [container], "volumes": [{"name": "empty", "projected": {}}]}
    spec: Object = {"template": {"metadata": {"labels": {"app": kind}}, "spec": pod}}
    if kind == "Job":
        pod["restartPolicy"] = "Never"
        spec["podFailurePolicy"] = {"rules": []}
    else:
        spec["selector"] = {"matchLabels": {"app": kind}}
    if kind == "StatefulSet":
        claim = {
            "storageClassName": "local",
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "1Mi"}},
        }
        spec["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim}]
    metadata = {"name": kind.lower(), "namespace": NAMESPACE}
    return {"apiVersion": f"{KINDS[kind]}/v1", "kind": kind, "metadata": metadata, "spec": spec}


def _containers(api: Cluster) -> list[str]:
    pods = api.list("pods", NAMESPACE)
    statuses = [each for pod in pods for each in pod["status"].get("containerStatuses", ())]
    return [each["containerID"] for each in statuses if "running" in each["state"]]


def _state(api: Cluster) -> Object:
    state: Object = {"containers": _containers(api)}
    for kind in (*KINDS, "ReplicaSet", "ControllerRevision", "Pod", "PersistentVolumeClaim"):
        metadata = [obj["metadata"] for obj in api.list(kind, NAMESPACE)]
        state[kind] = [(each["uid"], each.get("generation")) for each in metadata]
    return state


def start(api: Cluster, image: str) -> Object:
    """Start the workloads, and return the state that an upgrade must preserve."""
    api.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}})
    for kind in KINDS:
        api.apply(_manifest(kind, image))
    eventually(lambda: len(_containers(api)) == len(KINDS), usual_s=120)
    return _state(api)


def assert_undisturbed(api: Cluster, image: str, state: Object) -> None:
    """Assert that neither the upgrade nor writes of the same specs have started a rollout."""
    assert _state(api) == state
    for kind in KINDS:
        name = kind.lower()
        spec = api.apply(_manifest(kind, image))[0]["spec"]
        pod = spec["template"]["spec"]
        assert pod["volumes"][0]["projected"]["sources"] is None
        pod["containers"][0]["env"][0]["valueFrom"]["resourceFieldRef"]["divisor"] = "0"
        api.patch(kind, name, {"spec": spec}, namespace=NAMESPACE)
    assert _state(api) == state
    # A new observedGeneration proves that the controller has compared the rewritten template.
    for kind in KINDS.keys() - {"Job"}:
        api.patch(kind, kind.lower(), {"spec": {"revisionHistoryLimit": 9}}, namespace=NAMESPACE)
        eventually(lambda kind=kind: _is_observed(api.get(kind, kind.lower(), NAMESPACE)))
    after = _state(api)
    for key in state.keys() - KINDS.keys():
        assert after[key] == state[key], key


def _is_observed(workload: Object) -> bool:
    return bool(workload["status"]["observedGeneration"] == workload["metadata"]["generation"])
