"""Checks a pod's sysctls, and privileged containers that set the host's kernel parameters.

Only a container's command and arguments are visible here, not scripts in its image or volumes.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from cluster.apiserver.admission.host_warnings.gaps import Gap, command_line, containers
from cluster.machinery.host_features import HostFeatures
from cluster.machinery.meta import Object

_SCRIPT_CHARS_MAX = 8192
"""Bounds the time that one container takes on the server's event loop."""
_NAME = r"(?P<name>(?:vm|fs|kernel)[./][\w./-]{1,60})"
_ASSIGNMENT = re.compile(rf"""[\s"']{_NAME}=["']?(?P<value>\d{{1,20}}\b)?""")
_REDIRECTION = re.compile(
    rf"""(?:\b(?P<value>\d{{1,20}})["']? ?)?(?:>|\| ?tee) ?/proc/sys/{_NAME}"""
)
_NAMESPACED = ("kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue.")
_WORKAROUNDS = {
    "vm.max_map_count": "give Elasticsearch or OpenSearch node.store.allow_mmap=false",
}


def check_pod(spec: Object, host: HostFeatures) -> Iterator[Gap]:
    """Yield a gap for each sysctl of a namespace that the pod would not have."""
    for index, sysctl in enumerate((spec.get("securityContext") or {}).get("sysctls") or ()):
        name = sysctl["name"].replace("/", ".")
        if name.startswith("net.") and not host.pod_networks:
            problem = f"the pod cannot start, because {name} needs a network namespace"
        elif name.startswith(_NAMESPACED) and not host.ipc_namespaces:
            problem = f"{name} will not be set, because the pod has no IPC namespace"
        else:
            continue
        remedy = "remove the sysctl, or use `--pod-network own` on hosts that allow user namespaces"
        yield Gap(f"securityContext.sysctls[{index}]", problem, remedy)


def check_containers(spec: Object, host: HostFeatures) -> Iterator[Gap]:
    """Yield a gap for each kernel parameter that a container would fail to set."""
    if host.sets_sysctls:
        return
    for path, container in containers(spec):
        if not (container.get("securityContext") or {}).get("privileged"):
            continue
        script = command_line(container)[:_SCRIPT_CHARS_MAX]
        for name, value in dict(_find_writes(script)).items():
            if remedy := _choose_remedy(script, name, value, host):
                problem = f"container {container['name']} cannot set {name} without the host's root"
                yield Gap(path, problem, remedy)


def _find_writes(script: str) -> Iterator[tuple[str, int | None]]:
    """Yield each host-wide parameter that a script writes, with its value if that is a number."""
    for statement in re.split(r"[\n;&]", script.replace("\\\n", " ")):
        if statement.lstrip().startswith("#"):
            continue
        arguments = statement.partition("sysctl")[2]
        for match in (*_ASSIGNMENT.finditer(arguments), *_REDIRECTION.finditer(statement)):
            name = match["name"].replace("/", ".")
            if not name.startswith(_NAMESPACED):
                yield name, int(match["value"]) if match["value"] else None


def _choose_remedy(script: str, name: str, value: int | None, host: HostFeatures) -> str:
    """Return the remedy, or "" if the host's value suffices and the script accepts that."""
    current = dict(host.sysctl_limits).get(name)
    if current is None or value is None or current < value:
        setting = name if value is None else f"{name}={value}"
        request = f"ask an administrator to set {setting}"
        if name in _WORKAROUNDS:
            return f"disable the container, and either {_WORKAROUNDS[name]} or {request}"
        return f"disable the container, and {request} if the program needs that"
    reads_first = f"sysctl -n {name}" in script or "cat /proc/sys/" in script
    if reads_first or "||" in script:
        return ""
    return f"disable the container, since the host's value of {current} is high enough"
