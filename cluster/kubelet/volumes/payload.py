"""Builds the files of configMap, secret, downwardAPI and projected volumes.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Mapping

from cluster.kubelet.containers import downward
from cluster.kubelet.containers.environment import ConfigError, data_of
from cluster.kubelet.pods import tokens
from cluster.kubelet.volumes import ownership
from cluster.kubelet.volumes.atomic_writer import File
from cluster.machinery.meta import Object

Objects = Mapping[tuple[str, str], Object | None]

WRITTEN = ("configMap", "secret", "downwardAPI", "projected")


def kind_of(volume: Object) -> str:
    """Return the name of a volume's source field."""
    return next((key for key, value in volume.items() if key != "name" and value is not None), "")


def references(volume: Object) -> set[tuple[str, str]]:
    """Return (resource, name) for every ConfigMap, Secret and token in a volume."""
    sources = [volume, *((volume.get("projected") or {}).get("sources") or ())]
    found = set()
    for source in sources:
        if source.get("configMap") is not None:
            found.add(("configmaps", source["configMap"].get("name", "")))
        if source.get("secret") is not None:
            found.add(("secrets", _secret_name(source["secret"])))
        if source.get("serviceAccountToken") is not None:
            found.add(tokens.reference(source["serviceAccountToken"]))
    return found


def _secret_name(secret: Object) -> str:
    return str(secret.get("secretName") or secret.get("name") or "")


def files(
    pod: Object, volume: Object, objects: Objects, allocatable: Mapping[str, str]
) -> dict[str, File]:
    """Return a volume's files by relative path. Raises ConfigError if a source is missing."""
    kind = kind_of(volume)
    if kind != "projected":
        mode = _mode(volume[kind], "defaultMode", 0o644)
        return _of_source(pod, volume, objects, allocatable, mode)
    found: dict[str, File] = {}
    mode = _mode(volume["projected"], "defaultMode", 0o644)
    for source in volume["projected"].get("sources") or ():
        found |= _of_source(pod, source, objects, allocatable, mode)
    return found


def _of_source(
    pod: Object, source: Object, objects: Objects, allocatable: Mapping[str, str], mode: int
) -> dict[str, File]:
    if source.get("configMap") is not None:
        name = source["configMap"].get("name", "")
        return _of_object("configmaps", name, source["configMap"], objects, mode)
    if source.get("secret") is not None:
        return _of_object(
            "secrets", _secret_name(source["secret"]), source["secret"], objects, mode
        )
    if source.get("downwardAPI") is not None:
        return _of_downward(pod, source["downwardAPI"], allocatable, mode)
    if source.get("serviceAccountToken") is not None:
        return _of_token(pod, source["serviceAccountToken"], objects, mode)
    raise ConfigError(f"volume source {kind_of(source)!r} is not supported by this kubelet yet")


def _mode(source: Object, field: str, otherwise: int) -> int:
    """Return the file mode in a field, or the default if it is unset. A mode of 0 is valid."""
    found = source.get(field)
    return otherwise if found is None else int(found)


def _of_object(
    resource: str, name: str, source: Object, objects: Objects, mode: int
) -> dict[str, File]:
    obj = objects.get((resource, name))
    if obj is None:
        if source.get("optional"):
            return {}
        raise ConfigError(f'{resource[:-1]} "{name}" not found')
    data = data_of(resource, obj)
    if not source.get("items"):
        return {key: File(value, mode) for key, value in data.items()}
    found = {}
    for item in source["items"]:
        if item["key"] in data:
            found[item["path"]] = File(data[item["key"]], _mode(item, "mode", mode))
        elif not source.get("optional"):
            raise ConfigError(f"{resource[:-1]} references non-existent key: {item['key']}")
    return found


def _of_token(pod: Object, source: Object, objects: Objects, mode: int) -> dict[str, File]:
    """Build a service account token file.

    It is not world-readable if the pod has a runAsUser or an fsGroup.
    """
    answer = objects.get(tokens.reference(source))
    if answer is None:
        raise ConfigError("there is no token for the pod's service account")
    user, (group, _) = ownership.user_of(pod), ownership.group_of(pod)
    mode = mode if user is None and group is None else 0o600
    return {source["path"]: File(answer["status"]["token"].encode(), mode, user or 0)}


def _of_downward(
    pod: Object, source: Object, allocatable: Mapping[str, str], mode: int
) -> dict[str, File]:
    found = {}
    for item in source.get("items") or ():
        if item.get("fieldRef"):
            text = downward.field(pod, item["fieldRef"]["fieldPath"])
        else:
            text = downward.resource(pod, item["resourceFieldRef"], allocatable)
        found[item["path"]] = File(text.encode(), _mode(item, "mode", mode))
    return found
