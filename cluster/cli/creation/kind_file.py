"""Translates a kind `Cluster` file into the fields of raykube's config file.

No setting is dropped silently. An unsupported setting is an error if ignoring it would change what
programs in the cluster observe, and a warning otherwise. This module does no I/O.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from cluster.machinery import config_files, ip_families
from cluster.machinery.config_files import FieldError, Fields, strings
from cluster.machinery.meta import Object
from cluster.machinery.release import GIT_VERSION

API_VERSION = "kind.x-k8s.io/v1alpha4"
CONTROL_PLANE = "node-role.kubernetes.io/control-plane"

_PATCHES: Fields = {"kubeadmConfigPatches": [str], "kubeadmConfigPatchesJSON6902": [object]}
_MOUNT: Fields = {
    **strings("hostPath", "containerPath", "propagation"), "readOnly": bool, "selinuxRelabel": bool
}  # fmt: skip
_PORT: Fields = {"containerPort": int, "hostPort": int, **strings("listenAddress", "protocol")}
_NODE: Fields = {
    **strings("role", "image"), "labels": {"*": object}, "extraMounts": [_MOUNT],
    "extraPortMappings": [_PORT], **_PATCHES,
}  # fmt: skip
_NETWORKING: Fields = {
    **strings("ipFamily", "apiServerAddress", "podSubnet", "serviceSubnet", "kubeProxyMode"),
    "apiServerPort": int, "disableDefaultCNI": bool, "dnsSearch": [str],
}  # fmt: skip
_FIELDS: Fields = {
    "name": str, "nodes": [_NODE], "networking": _NETWORKING, "featureGates": {"*": bool},
    "runtimeConfig": {"*": object}, "containerdConfigPatches": [str],
    "containerdConfigPatchesJSON6902": [str], **_PATCHES,
}  # fmt: skip
_SUBNETS = {
    "podSubnet": ("clusterCidr", "10.244.0.0/16", "fd00:10:244::/56"),
    "serviceSubnet": ("serviceClusterIpRange", "10.96.0.0/16", "fd00:10:96::/112"),
}
"""Our field, and kind's defaults for IPv4 and IPv6."""
_KUBELET_FLAGS = {"node-labels": "nodeLabel", "register-with-taints": "nodeTaint"}
_PATCH_ADVICE = {
    "KubeletConfiguration": "pass it as a file to --kubelet-config",
    "KubeProxyConfiguration": "see --proxy-mode and --ipvs-scheduler",
    "ClusterConfiguration": "see --audit-policy, --scheduler-config and --controllers",
}
_REGISTRIES = "configure registries with --registries or --local-registry"
_NODE_FILES = {
    "/var/lib/kubelet/config.json": "give pods or their service account imagePullSecrets",
    "/etc/containerd": _REGISTRIES,
    "/etc/docker/certs.d": _REGISTRIES,
}
"""Paths that kind's kubelet and containerd read, and ours do not."""
_ONLY_CONFIG_PATH = re.compile(r'\s*\[plugins\.\S+\.registry\]\s+config_path\s*=\s*"[^"]*"\s*')


@dataclass
class Translation:
    settings: dict[str, Any] = field(default_factory=lambda: defaultdict(list))
    warnings: list[str] = field(default_factory=list)
    unsupported: list[tuple[str, str]] = field(default_factory=list)
    """Each field with the reason, or the alternative."""


def translate(document: Object) -> Translation:
    """Translate a kind `Cluster` document.

    Raises a FieldError that lists all unsupported settings.
    """
    config_files.check(document, _FIELDS, closed=True)
    result = Translation()
    for same in ("name", "featureGates", "runtimeConfig"):
        if document.get(same):
            result.settings[same] = document[same]
    _nodes(document.get("nodes") or [{}], result)
    _networking(document.get("networking") or {}, result)
    _kubeadm_patches(document, "", "", result)
    for number, patch in enumerate(document.get("containerdConfigPatches") or ()):
        place = f"containerdConfigPatches[{number}]"
        if _ONLY_CONFIG_PATH.fullmatch(str(patch)):
            result.warnings.append(f"{place} is ignored: {_REGISTRIES}")
        else:
            result.unsupported.append((place, f"nodes do not run containerd; {_REGISTRIES}"))
    if document.get(place := "containerdConfigPatchesJSON6902"):
        result.unsupported.append((place, f"nodes do not run containerd; {_REGISTRIES}"))
    if result.unsupported:
        lines = "".join(f"\n  {place}: {why}" for place, why in result.unsupported)
        raise FieldError(result.unsupported[0][0], f"unsupported settings of kind:{lines}")
    return result


def _nodes(nodes: list[Object], result: Translation) -> None:
    control_planes = 0
    roles = [node.get("role") or "control-plane" for node in nodes]
    for index, (node, role) in enumerate(zip(nodes, roles, strict=True)):
        place, at = f"nodes[{index}].", f"@node-{index}"
        if role not in ("control-plane", "worker"):
            text = f"{place}role: expected control-plane or worker, found {role!r}"
            raise FieldError(f"{place}role", text)
        if role == "control-plane":
            control_planes += 1
            result.settings["nodeLabel"].append(f"{CONTROL_PLANE}={at}")
            if len(nodes) > 1:
                result.settings["nodeTaint"].append(f"{CONTROL_PLANE}:NoSchedule{at}")
        if node.get("image"):
            result.warnings.append(f"{place}image is ignored: nodes run Kubernetes {GIT_VERSION}")
        for key, value in (node.get("labels") or {}).items():
            result.settings["nodeLabel"].append(pair(f"{place}labels", key, value) + at)
        for number, mount in enumerate(node.get("extraMounts") or ()):
            _mount(mount, f"{place}extraMounts[{number}]", at, result)
        for number, port in enumerate(node.get("extraPortMappings") or ()):
            _port(port, f"{place}extraPortMappings[{number}]", at, result)
        _kubeadm_patches(node, place, at, result)
    if not control_planes:
        raise FieldError("nodes", "nodes: at least one node must have the role control-plane")
    members = max(count for count in (1, 3, 5) if count <= control_planes)
    result.settings.update(nodes=len(nodes), members=members, apiServers=control_planes)


def pair(place: str, key: str, value: Any) -> str:
    """Format a mapping entry as KEY=VALUE.

    Raises FieldError if YAML parsing may have altered it.
    """
    if isinstance(value, float | list | dict):  # YAML reads the version 1.10 as the number 1.1.
        raise FieldError(f"{place}.{key}", f"{place}.{key}: expected a string; put it in quotes")
    text = str(value).lower() if isinstance(value, bool) else "" if value is None else value
    return f"{key}={text}"


def _require(entry: Object, place: str, *names: str) -> None:
    for name in names:
        if not entry.get(name):
            raise FieldError(place, f"{place}.{name} is required")


def _mount(mount: Object, place: str, at: str, result: Translation) -> None:
    _require(mount, place, "hostPath", "containerPath")
    target = str(mount["containerPath"])
    for path, advice in _NODE_FILES.items():
        if f"{target}/".startswith(f"{path}/"):
            result.unsupported.append((place, f"nodes do not read {path}; {advice}"))
    if mount.get("selinuxRelabel"):
        result.unsupported.append((f"{place}.selinuxRelabel", "label the files with chcon"))
    # `propagation` needs no translation: a node sees all mounts of its host.
    mode = "ro" if mount.get("readOnly") else "rw"
    result.settings["mount"].append(f"{mount['hostPath']}:{target}:{mode}{at}")


def _port(port: Object, place: str, at: str, result: Translation) -> None:
    _require(port, place, "containerPort")
    address = str(port.get("listenAddress") or "0.0.0.0")
    protocol = str(port.get("protocol") or "TCP")
    if int(port.get("hostPort") or 0) <= 0:
        result.unsupported.append((f"{place}.hostPort", "no random port is chosen; set a port"))
    if protocol.upper() not in ("TCP", "UDP"):
        result.unsupported.append((f"{place}.protocol", "only TCP and UDP are forwarded"))
    if ":" in address:
        result.unsupported.append((f"{place}.listenAddress", "use an IPv4 address"))
    ports = f"{port.get('hostPort')}:{port['containerPort']}"
    result.settings["publish"].append(f"{address}:{ports}/{protocol}{at}")


def _networking(given: Object, result: Translation) -> None:
    def reject(name: str, why: str) -> None:
        result.unsupported.append((f"networking.{name}", why))

    family = given.get("ipFamily") or "ipv4"
    if family not in ("ipv4", "dual"):
        reject("ipFamily", "components need IPv4; use ipv4 or dual")
    if family == "dual" or any(given.get(name) for name in _SUBNETS):
        for name, (ours, *defaults) in _SUBNETS.items():
            ranges = ip_families.each(str(given.get(name) or ""))
            result.settings[ours] = ",".join(ranges or defaults[: 2 if family == "dual" else 1])
    if (given.get("apiServerAddress") or "127.0.0.1") != "127.0.0.1":
        reject("apiServerAddress", "on a single host the API server listens only on loopback")
    if int(given.get("apiServerPort") or 0) > 0:
        result.settings["apiPort"] = given["apiServerPort"]
    if given.get("disableDefaultCNI"):
        reject("disableDefaultCNI", "the built-in network stays; it enforces NetworkPolicies")
    if given.get("kubeProxyMode") == "none":
        reject("kubeProxyMode", "the Service proxy cannot be turned off")
    elif given.get("kubeProxyMode"):
        result.settings["proxyMode"] = given["kubeProxyMode"]
    if given.get("dnsSearch") is not None:
        reject("dnsSearch", "set resolvConf in --kubelet-config")


def _kubeadm_patches(owner: Object, prefix: str, at: str, result: Translation) -> None:
    """Translate the kubeadm patches that only set node labels or taints, and reject all others."""
    if owner.get("kubeadmConfigPatchesJSON6902"):
        result.unsupported.append(
            (f"{prefix}kubeadmConfigPatchesJSON6902", "raykube does not use kubeadm")
        )
    for number, text in enumerate(owner.get("kubeadmConfigPatches") or ()):
        place = f"{prefix}kubeadmConfigPatches[{number}]"
        patch = config_files.parse(str(text).encode(), place)
        kind = str(patch.get("kind"))
        is_registration = bool(at) and kind in ("InitConfiguration", "JoinConfiguration")
        others = []
        for path, value in _leaves(patch):
            section, _, flag = path.rpartition(".")
            is_flag = is_registration and section == "nodeRegistration.kubeletExtraArgs"
            if is_flag and flag in _KUBELET_FLAGS:
                result.settings[_KUBELET_FLAGS[flag]] += [
                    each.strip() + at for each in str(value).split(",")
                ]
            elif path not in ("kind", "apiVersion"):
                others.append(path)
        if others:
            advice = _PATCH_ADVICE.get(kind, "only a node's labels and taints are read")
            result.unsupported.append((place, f"{kind} sets {', '.join(others)}; {advice}"))


def _leaves(value: Object, prefix: str = "") -> Iterator[tuple[str, Any]]:
    for key, each in value.items():
        if str(key).lower().endswith("extraargs") and _is_argument_list(each):
            each = {argument["name"]: argument["value"] for argument in each}
        if isinstance(each, dict):
            yield from _leaves(each, f"{prefix}{key}.")
        else:
            yield f"{prefix}{key}", each


def _is_argument_list(value: Any) -> bool:
    """Return whether a value is a list of name/value pairs, as kubeadm flags are since v1beta4."""
    return isinstance(value, list) and all(
        isinstance(each, dict) and set(each) == {"name", "value"} for each in value
    )
