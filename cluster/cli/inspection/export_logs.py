"""`raykube export logs`: collects logs and state for debugging a cluster later, for example in
CI.
"""

from __future__ import annotations

import contextlib
import json
import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from actors import discovery
from actors.hosts import ray_version
from actors.tasks import wait_for
from actors.version import VERSION
from cluster.cli.errors import USAGE, CommandError
from cluster.cli.inspection import logs
from cluster.client import Client
from cluster.compose import ClusterSpec
from cluster.handle import diagnostics
from cluster.lifecycle.api_client import with_api
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.errors import LifecycleError
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

REQUEST_S = 30.0
_OUTPUTS = (
    "settings.json",
    "status.json",
    "nodes.json",
    "pods.json",
    "events.txt",
    "components",
    "pods",
)
_MAY_HOLD_PASSWORDS = ("proxies", "cloud_config", "kubelet", "registries")


def run(name: str, directory: str | None) -> None:
    """Export a cluster's logs and state.

    Anything that cannot be read causes only a warning, so that the export also works on a broken
    cluster.
    """
    cluster = clusters.load_copy(name)
    target = Path(directory or tempfile.mkdtemp(prefix=f"raykube-{name}-logs-"))
    if target.resolve().is_relative_to(clusters.folder(name).resolve()):
        text = f"failed to export to {target}: it is inside the cluster's directory"
        raise CommandError(text, hint="choose another directory", code=USAGE)
    _check_overwrites_nothing(target)
    target.mkdir(parents=True, exist_ok=True)
    versions = {"raykube": VERSION, "ray": ray_version.installed(), "python": sys.version}
    settings = {k: v for k, v in cluster.to_dict().items() if k not in _MAY_HOLD_PASSWORDS}
    _write_json(target / "settings.json", {"versions": versions, "settings": settings})
    _write_json(target / "status.json", components := discovery.read(cluster.folder))
    shutil.copytree(clusters.folder(name) / "logs", target / "components", dirs_exist_ok=True)
    for component in components:
        if logs.is_remote(cluster, component):
            with _skipping(f"the log of {component}"):
                text = "".join(logs.read(cluster, component, follow=False, tail=None))
                _write(target / "components" / f"{component}.log", text)
    for node in clusters.folder(name).glob("nodes/*/logs/pods"):
        with _skipping(f"some logs of {node.parents[1].name}"):
            shutil.copytree(node, target / "pods", symlinks=True, dirs_exist_ok=True)
    with _skipping("nodes, pods and events"):
        with_api(cluster, lambda client: _from_api(client, cluster, target))
    print(target)


def _check_overwrites_nothing(target: Path) -> None:
    """Raise CommandError if the export could overwrite files that no earlier export wrote."""
    with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
        if json.loads((target / "settings.json").read_bytes())["versions"]["raykube"]:
            return
    if existing := [name for name in _OUTPUTS if (target / name).exists()]:
        text = f"failed to export to {target}: it already has {', '.join(existing)}"
        raise CommandError(text, hint="choose a new directory", code=USAGE)


@contextlib.contextmanager
def _skipping(what: str) -> Iterator[None]:
    try:
        yield
    except (LifecycleError, ApiError, OSError) as error:
        print(f"warning: failed to export {what}: {str(error) or 'timeout'}", file=sys.stderr)


async def _from_api(client: Client, cluster: ClusterSpec, target: Path) -> None:
    nodes, pods, events = [
        (await wait_for(client.list(resource), REQUEST_S))["items"]
        for resource in ("nodes", "pods", "events")
    ]
    _write_json(target / "nodes.json", nodes)
    _write_json(target / "pods.json", [without_credentials(pod) for pod in pods])
    _write(target / "events.txt", "".join(f"{line}\n" for line in diagnostics.event_lines(events)))
    remote = {meta.name(node) for node in nodes if logs.is_remote(cluster, meta.name(node))}
    for pod in pods:
        if pod["spec"].get("nodeName") in remote:
            with _skipping(f"the logs of pod {meta.key(pod)}"):
                await _remote_logs(client, pod, target / "pods")


async def _remote_logs(client: Client, pod: Object, target: Path) -> None:
    name, namespace = meta.name(pod), meta.namespace(pod)
    directory = target / f"{namespace}_{name}_{pod['metadata']['uid']}"
    for container, previous in diagnostics.started_containers(pod):
        reading = diagnostics.read_log(client, name, namespace, container, previous=previous)
        file = "previous.log" if previous else "current.log"
        _write(directory / container / file, await wait_for(reading, REQUEST_S))


def without_credentials(pod: Object) -> Object:
    """Return the pod without the values of its environment variables and HTTP headers."""
    spec, metadata = _without_values(pod["spec"]), dict(pod["metadata"])
    metadata.pop("managedFields", None)
    annotations = metadata["annotations"] = dict(metadata.get("annotations") or {})
    annotations.pop("kubectl.kubernetes.io/last-applied-configuration", None)
    return pod | {"metadata": metadata, "spec": spec}


def _without_values(part: Any, field: str = "") -> Any:
    if isinstance(part, list):
        return [_without_values(each, field) for each in part]
    if not isinstance(part, dict):
        return part
    secret = "value" if field in ("env", "httpHeaders") else None
    return {key: _without_values(each, key) for key, each in part.items() if key != secret}


def _write_json(path: Path, value: Any) -> None:
    _write(path, json.dumps(value, indent=2) + "\n")


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, encoding="utf-8")
