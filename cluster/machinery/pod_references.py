"""Finds the objects that a pod refers to by name."""

from __future__ import annotations

from collections.abc import Iterator

from cluster.machinery import pod_claims
from cluster.machinery.meta import Object

Reference = tuple[str, str, str]
"""(plural, namespace, name)"""


def references(pod: Object) -> Iterator[Reference]:
    """Yield the Secrets, ConfigMaps, claims and service account that a pod names."""
    metadata, spec = pod["metadata"], pod["spec"]
    namespace = metadata["namespace"]
    yield "pods", namespace, metadata["name"]
    if spec.get("serviceAccountName"):
        yield "serviceaccounts", namespace, spec["serviceAccountName"]
    for secret in spec.get("imagePullSecrets") or ():
        yield "secrets", namespace, secret.get("name", "")
    for field in ("containers", "initContainers", "ephemeralContainers"):
        for container in spec.get(field) or ():
            for plural, name in _of_environment(container):
                yield plural, namespace, name
    for volume in spec.get("volumes") or ():
        for plural, name in _of_volume(metadata["name"], volume):
            yield plural, namespace, name
    for name in pod_claims.existing(pod):
        yield "resourceclaims", namespace, name


def _of_environment(container: Object) -> Iterator[tuple[str, str]]:
    for source in container.get("envFrom") or ():
        for field, plural in (("secretRef", "secrets"), ("configMapRef", "configmaps")):
            if source.get(field):
                yield plural, source[field].get("name", "")
    for entry in container.get("env") or ():
        source = entry.get("valueFrom") or {}
        for field, plural in (("secretKeyRef", "secrets"), ("configMapKeyRef", "configmaps")):
            if source.get(field):
                yield plural, source[field].get("name", "")


def _of_volume(pod: str, volume: Object) -> Iterator[tuple[str, str]]:
    for source in (volume, *((volume.get("projected") or {}).get("sources") or ())):
        if source.get("configMap"):
            yield "configmaps", source["configMap"].get("name", "")
        if source.get("secret"):
            yield "secrets", source["secret"].get("secretName") or source["secret"].get("name", "")
    if volume.get("persistentVolumeClaim"):
        yield "persistentvolumeclaims", volume["persistentVolumeClaim"].get("claimName", "")
    if volume.get("ephemeral"):
        yield "persistentvolumeclaims", f"{pod}-{volume['name']}"
    for _, name in secret_refs(volume):
        yield "secrets", name


def secret_refs(source: Object) -> Iterator[tuple[str, str]]:
    """Yield (namespace or "", name) for each Secret that a volume source refers to."""
    for plugin in source.values():
        for field, value in plugin.items() if isinstance(plugin, dict) else ():
            if field.startswith("controller"):  # Only a CSI controller needs these Secrets.
                continue
            if field.lower().endswith("secretref") and isinstance(value, dict):
                yield value.get("namespace", ""), value.get("name", "")
            elif field == "secretName" and "shareName" in plugin:  # azureFile
                yield plugin.get("secretNamespace") or "", value
