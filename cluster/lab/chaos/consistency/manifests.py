"""Builds the objects of a workload: its client pods, and the Secret with their files."""

from __future__ import annotations

import base64
import json
import sys
from importlib import resources
from pathlib import Path

from cluster.lab import agent
from cluster.lab.chaos.consistency.spec import LABEL, Workload
from cluster.machinery.meta import Object

PORT = 8470
_ROOT = "/raykube-workload"
_FIND_PYTHON = '[ -x "$0" ] && exec "$0" "$@"; exec python3 "$@"'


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
    """Pack the agent, its settings and the user's files. Raises OSError.

    A key has the form `DIRECTORY.FILE`.
    """
    modules = (each for each in resources.files(agent).iterdir() if each.name.endswith(".py"))
    files = {f"raykube_agent.{module.name}": module.read_bytes() for module in modules}
    files["raykube_agent.settings.json"] = json.dumps(settings).encode()
    for name in workload.files:
        path = Path(workload.directory or "", name)
        if f"client.{path.name}" in files:
            raise OSError(f"two of the client's files are named {path.name}; rename one")
        files[f"client.{path.name}"] = path.read_bytes()
    return {
        "metadata": {"generateName": f"{workload.name}-client-", "labels": labels},
        "data": {key: base64.b64encode(content).decode() for key, content in files.items()},
    }


def pod(workload: Workload, number: int, files: Object) -> Object:
    """Build a client pod that mounts the Secret `files`."""
    client = workload.client
    # The drivers are installed in raykube's environment, which may not be first on the PATH.
    python = ["python3"] if "image" in client else ["sh", "-c", _FIND_PYTHON, sys.executable]
    container = {
        "name": "client",
        "image": client.get("image", "raykube.dev/host-files"),
        "command": [*python, "-uBm", "raykube_agent", str(number), f"{_ROOT}/history"],
        "workingDir": f"{_ROOT}/files/client" if workload.files else f"{_ROOT}/files",
        "env": [
            {"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
            {"name": "PYTHONPATH", "value": f"{_ROOT}/files"},
            *client.get("env", ()),
        ],
        "volumeMounts": [{"name": n, "mountPath": f"{_ROOT}/{n}"} for n in ("files", "history")],
        "resources": {"requests": {"cpu": "50m", "memory": "64Mi"}},
        "terminationMessagePolicy": "FallbackToLogsOnError",
    }
    items = [{"key": key, "path": key.replace(".", "/", 1)} for key in files["data"]]
    source = {"secretName": files["metadata"]["name"], "items": items, "defaultMode": 0o555}
    labels = client.get("labels", {}) | files["metadata"]["labels"] | {LABEL: workload.name}
    return {
        "metadata": {"name": workload.pod_name(number), "labels": labels},
        "spec": {
            "containers": [container],
            "volumes": [{"name": "files", "secret": source}, {"name": "history", "emptyDir": {}}],
            "nodeSelector": client.get("nodeSelector", {}),
            "automountServiceAccountToken": False,
            "enableServiceLinks": False,
            "terminationGracePeriodSeconds": 1,
        },
    }
