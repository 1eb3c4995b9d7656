"""What a node's host can provide, as its kubelet reports in an annotation of the Node.

API servers use these facts only for warnings. Every default means "available", so that a fact
which an older kubelet does not report never causes a warning.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field
from typing import Any, get_args, get_origin, get_type_hints

ANNOTATION = "raykube.dev/host-features"
RUNTIME_SOCKETS = (
    "/run/containerd/containerd.sock",
    "/run/cri-dockerd.sock",
    "/run/crio/crio.sock",
    "/run/docker.sock",
    "/run/dockershim.sock",
    "/run/k3s/containerd/containerd.sock",
)
HOST_FILES = ("/dev/fuse", "/dev/kvm", "/dev/net/tun", "/lib/modules")
"""Other paths that charts expect on every node."""
SYSCTL_LIMITS = (
    "fs.aio-max-nr",
    "fs.file-max",
    "fs.inotify.max_user_instances",
    "fs.inotify.max_user_watches",
    "vm.max_map_count",
)
"""The host's limits that charts raise. A higher value satisfies a program too."""


@dataclass(frozen=True, kw_only=True)
class HostFeatures:
    """The facts of one node. Nodes with equal features are checked together."""

    sets_sysctls: bool = True
    """Whether a privileged container can change the host's kernel parameters."""
    sysctl_limits: tuple[tuple[str, int], ...] = ()
    """The current values of `SYSCTL_LIMITS`, if containers cannot change them."""
    highest_uid: int = 2**32 - 2
    highest_gid: int = 2**32 - 2
    user_namespaces: bool = True
    """Whether any runtime handler supports `hostUsers: false`."""
    block_volumes: bool = True
    nfs: bool = True
    missing_paths: tuple[str, ...] = ()
    """The `RUNTIME_SOCKETS` and `HOST_FILES` that a hostPath volume would not find."""
    root_propagates: bool = True
    """Whether `/` is a shared or slave mount, which `mountPropagation` requires."""
    ipc_namespaces: bool = True
    pod_networks: bool = True
    """Whether each pod has a network namespace."""
    network_policies: bool = True
    lowest_balancer_port: int = 0
    """The lowest port on which a load balancer can listen for clients outside the cluster."""
    published_ports: tuple[int, ...] = ()
    """The TCP ports to which `--publish` forwards."""
    allows_host_files: bool = True
    """Whether a container may ask for the host's files in place of an image."""
    replaces_images: bool = False
    """Whether the host's files replace an image whose registry is unreachable."""
    irreplaceable_images: tuple[str, ...] = ()
    """The exceptions: registries, repositories, full image names, or "*" for all images."""
    network_id: str = field(default="", compare=False)
    """Equal on nodes whose `hostNetwork` pods compete for ports, and otherwise unique or ""."""

    def encode(self) -> str:
        """Return the annotation's value, without the fields that have their default."""
        defaults = asdict(HostFeatures())
        facts = {name: value for name, value in asdict(self).items() if value != defaults[name]}
        return json.dumps(facts, separators=(",", ":"))


_FIELD_TYPES = get_type_hints(HostFeatures)


def decode(text: str) -> HostFeatures:
    """Parse the annotation. A damaged value reports nothing, and unknown fields are ignored."""
    try:
        facts = json.loads(text)
        known = [name for name in _FIELD_TYPES if name in facts]
        return HostFeatures(**{name: _convert(facts[name], _FIELD_TYPES[name]) for name in known})
    except (ValueError, TypeError, RecursionError):
        return HostFeatures()


def _convert(value: Any, expected: Any) -> Any:
    """Convert a JSON value to a field's type. Raises TypeError or ValueError."""
    if get_origin(expected) is tuple and isinstance(value, list):
        item_types = get_args(expected)
        if item_types[-1] is Ellipsis:
            item_types = item_types[:1] * len(value)
        return tuple(_convert(*pair) for pair in zip(value, item_types, strict=True))
    if type(value) is not expected:
        raise TypeError(f"expected {expected}, found {value!r}")
    return value
