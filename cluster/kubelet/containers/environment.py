"""Builds a container's environment from Services, envFrom and env. This module performs no I/O."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Iterable, Mapping

from cluster.kubelet.containers import downward
from cluster.machinery import ip_families
from cluster.machinery.meta import Object

_REFERENCE = re.compile(r"\$(\$|\([^)]*\))")

_EMPTY_LINE = re.compile(r"[ \t]*(#[^\n]*)?(\n|\Z)")
_ASSIGNMENT = re.compile(
    r"[ \t]*(?P<name>[^=\s]([^=\n]*[^=\s])?)="
    r"([ \t][^\n]*|'(?P<value>[^']*)'[ \t]*(#[^\n]*)?)(\n|\Z)"
)


class ConfigError(Exception):
    """A container's spec refers to something that does not exist."""


def expand(text: str, values: Mapping[str, str]) -> str:
    """Replace `$(NAME)` for known names, and `$$` with `$`."""

    def replace(match: re.Match[str]) -> str:
        if match[1] == "$":
            return "$"
        return values.get(match[1][1:-1], match[0])

    return _REFERENCE.sub(replace, text)


def data_of(kind: str, obj: Object) -> dict[str, bytes]:
    """Return the data of a ConfigMap or Secret as bytes by key."""
    encoded = obj.get("data" if kind == "secrets" else "binaryData") or {}
    found = {key: base64.b64decode(value or "") for key, value in encoded.items()}
    if kind == "configmaps":
        found |= {key: (value or "").encode() for key, value in (obj.get("data") or {}).items()}
    return found


def references(container: Object) -> set[tuple[str, str]]:
    """Return (resource, name) for every ConfigMap and Secret that the environment refers to."""
    found = set()
    for source in container.get("envFrom") or ():
        for field, resource in (("configMapRef", "configmaps"), ("secretRef", "secrets")):
            if field in source:
                found.add((resource, source[field].get("name", "")))
    for entry in container.get("env") or ():
        for field, resource in _KEY_REFERENCES.items():
            if field in (entry.get("valueFrom") or {}):
                found.add((resource, entry["valueFrom"][field].get("name", "")))
    return found


_KEY_REFERENCES = {"configMapKeyRef": "configmaps", "secretKeyRef": "secrets"}
_KINDS = {"configmaps": "configmap", "secrets": "secret"}


def build(
    pod: Object,
    container: Object,
    *,
    objects: Mapping[tuple[str, str], Object | None],
    services: Iterable[Object] = (),
    allocatable: Mapping[str, str] | None = None,
    read: Callable[[str, str], str] | None = None,
) -> dict[str, str]:
    """Return all environment variables of a container. Raises ConfigError.

    `objects` holds the ConfigMaps and Secrets that the container refers to. `read(volume, path)`
    reads a file in one of the pod's volumes.
    """
    linked = pod["spec"].get("enableServiceLinks", True) is not False
    values = service_variables(pod["metadata"].get("namespace", "default"), services, linked)
    for source in container.get("envFrom") or ():
        values |= _from_source(source, objects)
    for entry in container.get("env") or ():
        if file := (entry.get("valueFrom") or {}).get("fileKeyRef"):
            text = _from_file(file, read)
        else:
            text = _value(pod, container, entry, values, objects, allocatable or {})
        if text is not None:
            values[entry["name"]] = text
    return values


def _from_source(
    source: Object, objects: Mapping[tuple[str, str], Object | None]
) -> dict[str, str]:
    field, resource = (
        ("configMapRef", "configmaps") if "configMapRef" in source else ("secretRef", "secrets")
    )
    reference = source[field]
    obj = objects.get((resource, reference.get("name", "")))
    if obj is None:
        if reference.get("optional"):
            return {}
        raise ConfigError(f'{_KINDS[resource]} "{reference.get("name", "")}" not found')
    prefix = source.get("prefix") or ""
    found = data_of(resource, obj).items()
    return {prefix + key: value.decode(errors="replace") for key, value in found}


def _value(
    pod: Object,
    container: Object,
    entry: Object,
    values: Mapping[str, str],
    objects: Mapping[tuple[str, str], Object | None],
    allocatable: Mapping[str, str],
) -> str | None:
    source = entry.get("valueFrom")
    if not source:
        return expand(entry.get("value") or "", values)
    if "fieldRef" in source:
        return downward.field(pod, source["fieldRef"]["fieldPath"])
    if "resourceFieldRef" in source:
        reference = source["resourceFieldRef"]
        return downward.resource(pod, reference, allocatable, container["name"])
    field = next((name for name in _KEY_REFERENCES if name in source), "")
    if not field:
        raise ConfigError(f"environment variable {entry['name']}: unsupported valueFrom")
    return _from_key(_KEY_REFERENCES[field], source[field], objects, pod)


def _from_file(reference: Object, read: Callable[[str, str], str] | None) -> str | None:
    volume, path, key = reference["volumeName"], reference["path"], reference["key"]
    if read is None:
        raise ConfigError(f"cannot find the volume {volume!r} referenced by FileKeyRef")
    try:
        found = value_in_file(read(volume, path), key)
    except (OSError, ValueError) as error:
        raise ConfigError(f"couldn't parse env file {path} of volume {volume}: {error}") from error
    if found or reference.get("optional"):
        return found or None
    raise ConfigError(f'environment variable key "{key}" not found in file "{path}"')


def _from_key(
    resource: str,
    reference: Object,
    objects: Mapping[tuple[str, str], Object | None],
    pod: Object,
) -> str | None:
    name, key = reference.get("name", ""), reference["key"]
    obj = objects.get((resource, name))
    data = data_of(resource, obj) if obj is not None else {}
    if key in data:
        return data[key].decode(errors="replace")
    if reference.get("optional"):
        return None
    if obj is None:
        raise ConfigError(f'{_KINDS[resource]} "{name}" not found')
    kind = "ConfigMap" if resource == "configmaps" else "Secret"
    where = f"{pod['metadata'].get('namespace', 'default')}/{name}"
    raise ConfigError(f"couldn't find key {key} in {kind} {where}")


def service_variables(namespace: str, services: Iterable[Object], linked: bool) -> dict[str, str]:
    """Return the Service environment variables, such as `NAME_SERVICE_HOST`.

    If `linked` (enableServiceLinks) is false, only the `kubernetes` Service is included.
    """
    values: dict[str, str] = {}
    for service in services:
        metadata, spec = service["metadata"], service["spec"]
        is_api = (metadata["namespace"], metadata["name"]) == ("default", "kubernetes")
        wanted = is_api or (linked and metadata["namespace"] == namespace)
        if wanted and spec.get("clusterIP") not in (None, "", "None") and spec.get("ports"):
            values |= _variables_of(service)
    return values


def _variables_of(service: Object) -> dict[str, str]:
    name = service["metadata"]["name"].upper().replace("-", "_")
    host, ports = service["spec"]["clusterIP"], service["spec"]["ports"]
    place = ip_families.host_port(host, ports[0]["port"])
    first = f"{ports[0].get('protocol', 'TCP').lower()}://{place}"
    values = {f"{name}_SERVICE_HOST": host, f"{name}_SERVICE_PORT": str(ports[0]["port"])}
    values[f"{name}_PORT"] = first
    for port in ports:
        protocol = port.get("protocol", "TCP")
        if port.get("name"):
            own = port["name"].upper().replace("-", "_")
            values[f"{name}_SERVICE_PORT_{own}"] = str(port["port"])
        base = f"{name}_PORT_{port['port']}_{protocol}"
        values[base] = f"{protocol.lower()}://{ip_families.host_port(host, port['port'])}"
        values |= {f"{base}_PROTO": protocol.lower(), f"{base}_PORT": str(port["port"])}
        values[f"{base}_ADDR"] = host
    return values


# The following code parses environment files in volumes, whose lines have the form NAME='value'. A
# value is the text between the single quotes, and may span several lines.


def value_in_file(text: str, name: str) -> str:
    """Return a variable's value from an environment file, or "" if it is not set.

    Raises ValueError if a malformed line precedes the variable.
    """
    text, at = text.replace("\r\n", "\n"), 0
    while at < len(text):
        found = _EMPTY_LINE.match(text, at) or _ASSIGNMENT.match(text, at)
        if found is None:
            line = text.count("\n", 0, at) + 1
            raise ValueError(f"line {line} is no NAME='value'")
        if found.re is _ASSIGNMENT and found["name"] == name:
            return found["value"] or ""
        at = found.end()
    return ""
