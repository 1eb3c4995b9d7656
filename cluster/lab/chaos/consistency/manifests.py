"""Builds the objects of a workload: its client pods, and the Secret with their agent."""

from __future__ import annotations

import base64
import json
import sys
from importlib import resources

from cluster.lab import agent
from cluster.lab.chaos.consistency.spec import LABEL, Workload
from cluster.machinery import schema
from cluster.machinery.meta import Object
from cluster.machinery.patch import strategic

PORT = 8470
HOST_FILES = "raykube.dev/host-files"
_ROOT = "/raykube-workload"
_FIND_PYTHON = '[ -x "$0" ] && exec "$0" "$@"; exec python3 "$@"'
_RESTRICTED: Object = {
    "securityContext": {
        "runAsNonRoot": True,
        "runAsUser": 65534,
        "allowPrivilegeEscalation": False,
        "capabilities": {"drop": ["ALL"]},
        "seccompProfile": {"type": "RuntimeDefault"},
    }
}
_REQUESTS = {"cpu": "50m", "memory": "64Mi"}
_LIMITED: Object = {
    "resources": {"requests": _REQUESTS, "limits": {"cpu": "500m", "memory": "512Mi"}}
}
CONCESSIONS: tuple[Object, ...] = ({}, _RESTRICTED, _LIMITED, _RESTRICTED | _LIMITED)
"""The containers' fields that Pod Security or a quota may demand, in the order to try them."""


def agent_settings(workload: Workload, run_id: str, seed: int, token: str) -> Object:
    same = "kind endpoints clients pods operations_per_s timeout_s keys hold_s"
    return {
        **{name: getattr(workload, name) for name in same.split()},
        **{name: workload.client.get(name) for name in ("driver", "python", "command")},
        "options": workload.client.get("options", {}),
        "prefix": f"raykube-{run_id}-{workload.name}-",
        "seed": seed,
        "token": token,
        "port": PORT,
    }


def secret(workload: Workload, settings: Object, labels: dict[str, str]) -> Object:
    """Pack the agent and its settings. Raises OSError if a file of the user is unusable."""
    modules = (each for each in resources.files(agent).iterdir() if each.name.endswith(".py"))
    files = {module.name: module.read_bytes() for module in modules}
    files["settings.json"] = json.dumps(settings).encode()
    for path in workload.paths:
        path.open("rb").close()
        if sum(other.name == path.name for other in workload.paths) > 1:
            raise OSError(f"two of the client's files are named {path.name}; rename one")
    return {
        "metadata": {"generateName": f"{workload.name}-client-", "labels": labels},
        "data": {key: base64.b64encode(content).decode() for key, content in files.items()},
    }


def pod(
    workload: Workload,
    number: int,
    files: Object,
    concession: Object,
    python_image: str = HOST_FILES,
    *,
    brings_python: bool = False,
) -> Object:
    """Build a client pod that mounts the Secret `files`. Raises PatchError for a wrong template.

    With `brings_python`, an init container copies the Python of `python_image` for the agent.
    """
    client, directories = workload.client, ("history", "client", "python")
    common = {
        "env": [
            {"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
            {"name": "PYTHONPATH", "value": f"{_ROOT}/files"},
            *client.get("env", ()),
        ],
        "volumeMounts": [{"name": n, "mountPath": f"{_ROOT}/{n}"} for n in ("files", *directories)],
        "resources": {"requests": _REQUESTS},
        "terminationMessagePolicy": "FallbackToLogsOnError",
        **concession,
    }
    image, init_containers = client.get("image", python_image), []
    python = _python(image)
    if brings_python:
        copy = f"{_ROOT}/python"
        command = [*_python(python_image), "-Bm", "raykube_agent.portable_python", copy]
        init_containers.append(
            common | {"name": "python", "image": python_image, "command": command}
        )
        python = [f"{copy}/loader", "--library-path", f"{copy}/lib", f"{copy}/bin/python", "-S"]
    container = common | {
        "name": "client",
        "image": image,
        "command": [*python, "-uBm", "raykube_agent", str(number), f"{_ROOT}/history"],
        "workingDir": f"{_ROOT}/client",
        # The probe distinguishes a slow start from a blocked port.
        "startupProbe": {"tcpSocket": {"port": PORT}, "periodSeconds": 1, "failureThreshold": 3600},
    }
    items = [{"key": key, "path": f"raykube_agent/{key}"} for key in files["data"]]
    source = {"secretName": files["metadata"]["name"], "items": items}
    spec = {
        "initContainers": init_containers,
        "containers": [container],
        "volumes": [
            {"name": "files", "secret": source},
            *({"name": name, "emptyDir": {}} for name in directories),
        ],
        "nodeSelector": client.get("nodeSelector", {}),
        "enableServiceLinks": False,
        "terminationGracePeriodSeconds": 1,
    }
    template = client.get("podTemplate", {})
    if "serviceAccountName" not in template.get("spec", {}):
        spec["automountServiceAccountToken"] = False
    pod_type = schema.type_for("v1", "Pod")
    assert pod_type is not None
    manifest = strategic.apply({"metadata": {}, "spec": spec}, template, pod_type)
    labels = manifest["metadata"].get("labels", {}) | client.get("labels", {})
    labels |= files["metadata"]["labels"] | {LABEL: workload.name}
    manifest["metadata"] |= {"name": workload.pod_name(number), "labels": labels}
    return manifest


def _python(image: str) -> list[str]:
    # The drivers are installed in raykube's environment, which may not be first on the PATH.
    return ["sh", "-c", _FIND_PYTHON, sys.executable] if image == HOST_FILES else ["python3"]
