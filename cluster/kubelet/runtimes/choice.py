"""Creates the runtime that a kubelet's config names, and imports only that one."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from actors.seams import Seams
from cluster.kubelet.cgroups import detection
from cluster.kubelet.cgroups.tree import Tree
from cluster.kubelet.runtimes.base import Runtime

KINDS = ("process", "cri", "docker")
LABEL = "raykube.dev/runtime"
"""Of nodes, so that a RuntimeClass can choose those that have its runtime."""
NETWORKS = {"process": ("host", "own"), "cri": ("host", "cni"), "docker": ("host",)}
"""What `pod_network` may be. Beyond "host" each pod has a network namespace of its own."""


def groups(config: Mapping[str, Any], data_dir: str) -> Tree | None:
    """The control groups that containers are put in; None where there are none for us.

    Container runtimes know a group by its path from the top. Raises ValueError if the groups cannot
    do what is asked for.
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
    """`runtime` and `pod_network` (see NETWORKS); for `cri` and `docker` also `runtime_endpoint`,
    for `docker` `sandbox_image`: what holds the namespaces of pods.

    Raises ValueError for what there is not.
    """
    kind, network = config["runtime"], config["pod_network"]
    if kind not in KINDS:
        raise ValueError(f"unknown runtime {kind!r}: there are {', '.join(KINDS)}")
    if network not in NETWORKS[kind]:
        there = ", ".join(NETWORKS[kind])
        raise ValueError(f"unknown pod network {network!r}: the runtime {kind} has {there}")
    logs = {key: config[key] for key in ("log_size_bytes_max", "log_files_max")}
    if kind == "process":
        from cluster.kubelet.images import local
        from cluster.kubelet.network import node_network
        from cluster.kubelet.network.pod_networks import PodNetworks, gateways
        from cluster.kubelet.runtimes.process import ProcessRuntime

        images = local.from_config(config, data_dir, seams)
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
