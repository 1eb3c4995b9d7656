"""Turns the raw observations of a pod into named facts that two clusters can agree on.

A fact whose name contains `host.` depends on the host's kernel or configuration. Such facts are
compared only between clusters on the same host, and are not recorded.
"""

from __future__ import annotations

import os
import re
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

from fuzz.containers.pods import Case

from cluster.machinery.meta import Object

Facts = dict[str, str]

_STANDARD_DEVICES = re.compile(r"/dev/(null|zero|full|u?random|tty|console|ptmx|fd|std\w+)")
_KERNEL_MOUNTS = re.compile(
    r"/proc/(?!sys$).+|/sys/.+|/dev/(?!(pts|shm|mqueue|termination-log)$).+"
)
"""The mounts that exist only if the host's kernel has a certain feature."""
_MANY_CAPABILITIES = 30
_NO_LIMIT = ("", "max", "-1", "9223372036854771712")


def describe_host(node: Object) -> Object:
    """Return the properties of this host that a container inherits."""
    status = Path("/proc/self/status").read_text()
    devices = "find /dev -path /dev/pts -prune -o -path /dev/shm -prune -o -type b,c -print"
    paths = subprocess.run(devices.split(), capture_output=True, text=True).stdout.split()
    numbers = {path: os.stat(path).st_rdev for path in paths}
    system = node["status"]["nodeInfo"]
    return {
        "versions": f"kubelet {system['kubeletVersion']}, {system['containerRuntimeVersion']}",
        "names": [socket.gethostname(), node["metadata"]["name"]],
        "capabilities": re.findall(r"CapBnd:\s(\w+)", status)[0],
        "devices": {
            path: f" {os.major(each):x}:{os.minor(each):x}" for path, each in numbers.items()
        },
    }


def of_pod(case: Case, observed: Object, host: Object) -> Facts:
    """Return the facts of one pod in a session's result."""
    facts = {"events": " ".join(sorted(set(observed["events"])))}
    if "error" in observed:
        facts["error"] = observed["error"]
    for moment in ("first", "last"):
        if moment in observed:
            facts |= {f"status.{moment}.{name}": text for name, text in _status(observed[moment])}
    for prefix, output in (("", observed.get("log", "")), ("exec.", observed.get("exec", ""))):
        lines = dict(line.partition("=")[::2] for line in output.splitlines() if "=" in line)
        for name, value in lines.items():
            if not _is_inherited(case, name):
                facts |= {prefix + key: text for key, text in _normalize(name.strip(), value, host)}
    if "log" in observed:
        others = [path for path in host["devices"] if not _STANDARD_DEVICES.fullmatch(path)]
        # The two clusters have different /dev directories, so each is compared with its own host.
        seen = {path: facts.pop(f"host.devices.{path}", "") for path in others}
        missing = [path for path in others if not seen[path].endswith(host["devices"][path])]
        facts["devices.missing"] = "all others" if missing == others else " ".join(missing)
    return facts


def portable(facts: Facts) -> Facts:
    return {name: value for name, value in facts.items() if "host." not in name}


def _is_inherited(case: Case, name: str) -> bool:
    """Return whether an observation describes a namespace that belongs to the test's setup."""
    spec = case.pod["spec"]
    if spec.get("hostNetwork") and name in ("sysctl.ports", "sysctl.ping"):
        return True
    return bool(spec.get("hostIPC")) and name.endswith("shm")


def _normalize(name: str, value: str, host: Object) -> Iterator[tuple[str, str]]:
    kind, _, subject = name.partition(".")
    if kind == "mounts":
        options = [each for each in value.split(",") if "atime" not in each]
        yield f"host.{name}", ",".join(options)
        if not _KERNEL_MOUNTS.fullmatch(subject):
            yield name, options[1]
    elif kind == "devices" and not _STANDARD_DEVICES.fullmatch(subject):
        yield f"host.{name}", value
    elif kind == "capabilities" and int(value, 16).bit_count() > _MANY_CAPABILITIES:
        yield name, f"the host's without {int(host['capabilities'], 16) & ~int(value, 16):x}"
    elif kind == "limit":
        amount = value.partition(" ")[0]  # cgroup v2 adds the CPU period.
        yield name, "none" if amount in _NO_LIMIT else amount
    elif name == "user.groups":
        yield name, " ".join(sorted(value.split(), key=int))
    elif name.startswith("environment.KUBERNETES_"):
        yield name, re.sub(r"\d+(\.\d+){3}", "ADDRESS", value)
    else:
        yield name, "the host's name" if value in host["names"] else value


def _status(status: Object) -> Iterator[tuple[str, str]]:
    yield "phase", status["phase"]
    yield "qosClass", status["qosClass"]
    for condition in status["conditions"]:
        # Upstream sets this condition when it notices the sandbox's state, at no fixed moment.
        if condition["type"] != "PodReadyToStartContainers":
            yield condition["type"], f"{condition['status']} {condition.get('reason', '')}".strip()
    for container in [*status.get("initContainerStatuses", ()), *status["containerStatuses"]]:
        name = container["name"]
        ((state, details),) = container["state"].items()
        shown = {key: details[key] for key in ("reason", "exitCode", "signal") if key in details}
        if details.get("reason") in ("Completed", "Error"):  # Other messages are the runtime's.
            shown["message"] = details.get("message", "")
        yield f"{name}.state", f"{state} {shown}"
        for key in ("ready", "started", "restartCount", "image"):
            yield f"{name}.{key}", str(container.get(key))
        if user := container.get("user", {}).get("linux"):
            groups = sorted(user.get("supplementalGroups", ()))
            yield f"{name}.user", f"{user['uid']}:{user['gid']} {groups}"
