"""CPU and memory stress in a container's cgroup."""

from __future__ import annotations

import asyncio
import subprocess
import sys

from actors.errors import ActorError
from actors.injection import Injection
from cluster.engine.executors.bundle import Json
from cluster.kubelet.faults.lasting import Plan
from cluster.kubelet.faults.settings import number
from cluster.kubelet.faults.targets import TargetContainer
from cluster.machinery import quantity

_PROCESSES_MAX = 1024


async def plan_cpu(target: TargetContainer, injection: Injection) -> Plan:
    return _plan(target, injection, "cpu", {"load": number(injection, "load", 0.001, 1, 1)})


async def plan_memory(target: TargetContainer, injection: Injection) -> Plan:
    size = number(injection, "bytes", 0, sys.maxsize)
    size = int(size or number(injection, "share", 0, 1) * _memory_limit(target))
    if not size:
        raise ActorError(f"{injection.fault}: the amount of memory is 0; set a size or a share")
    score = int(number(injection, "oom_score_adj", -1000, 1000))
    plan = _plan(target, injection, "memory", {"bytes": size, "oom_score_adj": score})
    if not await asyncio.to_thread(_may_set_oom_score, score):
        raise ActorError(
            f"the kubelet may not lower an OOM score adjustment to {score}; "
            "choose a higher value, or run the cluster as root with CAP_SYS_RESOURCE"
        )
    return plan


def _memory_limit(target: TargetContainer) -> int:
    """Return the container's memory limit, falling back to the pod's and then the node's."""
    node, pod = target.pod.node, target.pod.runner.allocated_pod
    limit = node.resources_of(pod, target.spec).memory_limit_bytes
    return limit or quantity.value(node.allocatable["memory"])


def _may_set_oom_score(score: int) -> bool:
    command = ["sh", "-c", f"echo {score} >/proc/self/oom_score_adj"]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def _plan(target: TargetContainer, injection: Injection, controller: str, settings: Json) -> Plan:
    processes = int(number(injection, "processes", 1, _PROCESSES_MAX, 1))
    return Plan("stress", settings | {"processes": processes}, _cgroup_files(target, controller))


def _cgroup_files(target: TargetContainer, controller: str) -> Json:
    groups = target.pod.node.groups
    if controller == "cpu" and (groups is None or controller not in groups.tree.controllers):
        specs = target.spec, target.pod.runner.allocated_pod["spec"]
        if not any("cpu" in spec.get("resources", {}).get("limits", {}) for spec in specs):
            # A container without a limit competes for the host's CPUs, with or without a cgroup.
            return {"members": [], "kills": ""}
    tree, path = target.cgroup()
    if controller not in tree.controllers:
        raise ActorError(
            f"the cgroup of {target} has no {controller} controller; delegate the controller to "
            "the cluster's user, or run the cluster as root"
        )
    return {"members": tree.members_files(path), "kills": tree.kills_file(path)}
