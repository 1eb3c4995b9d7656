"""Creates the runtime that a kubelet's config names, and imports only that runtime."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from actors.seams import Seams
from cluster.engine.cgroups import detection
from cluster.engine.cgroups.tree import Tree
from cluster.engine.interface.containers import Runtime

KINDS = ("process", "cri", "docker")
LABEL = "raykube.dev/runtime"
"""The node label with which a RuntimeClass can select the nodes that have its runtime."""
NETWORKS = {"process": ("host", "own"), "cri": ("host", "cni"), "docker": ("host",)}
"""The valid values of `pod_network`. Except with "host", each pod has a network namespace."""


def groups(config: Mapping[str, Any], data_dir: str) -> Tree | None:
    """Return the cgroup tree for containers, or None if cgroups are unavailable.

    External runtimes address a cgroup by its path from the root. Raises ValueError if the cgroups
    cannot support the config.
    """
    if not config["cgroups"]:
        return None
    tree = detection.open_tree(data_dir, at_top=config["runtime"] != "process")
    if config["runtime"] == "process" and (config["cpu_manager"] or {}).get("policy") == "static":
        tree = detection.with_cpusets(tree, data_dir) if tree is not None else None
        if tree is None:
            raise ValueError("cpuManagerPolicy: static needs control groups with `cpuset` (root)")
    return tree


def make(config: Mapping[str, Any], data_dir: str, seams: Seams, groups: Tree | None) -> Runtime:
    """Create the configured container runtime. Raises ValueError for unsupported settings.

    The settings used are `runtime`, `pod_network` (see `NETWORKS`), `runtime_endpoint` for CRI and
    Docker, and `sandbox_image` for Docker.
    """
    kind, network = config["runtime"], config["pod_network"]
    if kind not in KINDS:
        raise ValueError(f"unknown runtime {kind!r}: expected one of {', '.join(KINDS)}")
    if network not in NETWORKS[kind]:
        there = ", ".join(NETWORKS[kind])
        raise ValueError(f"unknown pod network {network!r}: the runtime {kind} has {there}")
    logs = {key: config[key] for key in ("log_size_bytes_max", "log_files_max")}
    if kind == "process":
        from cluster.engine.runtime import ProcessRuntime
        from cluster.engine.sandboxes.pod_networks import PodNetworks, gateways
        from cluster.kubelet.images import node_store
        from cluster.kubelet.network import node_network

        images = node_store.from_config(config, data_dir, seams.on_host())
        networks = None
        if network == "own":
            ways_out = gateways(config["pod_cidr"])
            networks = PodNetworks(data_dir, ways_out, node_network.mtu())
        return ProcessRuntime(
            data_dir,
            groups=groups,
            images=images,
            networks=networks,
            private=config["private"],
            oci_runtime=config["oci_runtime"],
            oci_handlers=config["oci_handlers"],
            **logs,
        )
    endpoint = config["runtime_endpoint"]
    if not endpoint:
        raise ValueError(f"the runtime {kind} needs runtime_endpoint, as unix:///run/{kind}.sock")
    if kind == "docker":
        from cluster.kubelet.runtimes.docker.runtime import SANDBOX_IMAGE, DockerRuntime

        image = config["sandbox_image"] or SANDBOX_IMAGE
        return DockerRuntime(endpoint, data_dir, seams, sandbox_image=image, groups=groups, **logs)
    from cluster.kubelet.runtimes.cri.runtime import CriRuntime

    on_host = network == "host"
    return CriRuntime(endpoint, data_dir, seams, on_host=on_host, groups=groups, **logs)
