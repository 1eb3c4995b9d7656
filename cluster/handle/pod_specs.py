"""Builds the pods of `Cluster.run`, and judges their start. This module does no I/O."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import Any

from cluster.handle import causes, diagnostics
from cluster.handle.mounts import Mount
from cluster.machinery import declared_features, lifetimes, meta, quantity
from cluster.machinery.declared_features import VOLUME_PREFIX
from cluster.machinery.meta import Object
from cluster.machinery.patch import merge_patch

Command = str | Sequence[str]
CONTAINER = "main"
_START_ERRORS = (
    "ContainerCannotRun", "CreateContainerConfigError", "CreateContainerError", "ErrImageNeverPull",
    "ErrImagePull", "ImagePullBackOff", "InvalidImageName", "RunContainerError", "StartError",
)  # fmt: skip


class ExitCode(int):
    """A container's exit code."""

    reason = "Exited"
    """This is "OOMKilled" if the container has exceeded its memory limit."""


def arguments(command: Command) -> list[str]:
    """Return a command's argument vector. A string is a script for `sh`."""
    return ["sh", "-c", command] if isinstance(command, str) else [*map(os.fspath, command)]


def container(
    image: str,
    command: Command | None,
    env: Mapping[str, str],
    *,
    cpu: float | str | None,
    memory: int | str | None,
    gpus: int,
) -> Object:
    _check_amounts(cpu, memory)
    limits = {"memory": memory, "nvidia.com/gpu": gpus}
    return {
        "name": CONTAINER,
        "image": image,
        "command": [_escape(word) for word in arguments(command or ())],
        "env": [{"name": name, "value": _escape(str(value))} for name, value in env.items()],
        "stdin": not command,  # An image's shell or interpreter then waits instead of exiting.
        "resources": {
            "requests": {"cpu": str(cpu)} if cpu else {},
            "limits": {name: str(amount) for name, amount in limits.items() if amount},
        },
    }


def _check_amounts(cpu: float | str | None, memory: int | str | None) -> None:
    for name, amount, example in (("cpu", cpu, "0.5"), ("memory", memory, '"64Mi"')):
        try:
            quantity.parse(str(amount or 0))
        except quantity.QuantityError:
            raise ValueError(
                f"expected a value such as {example} for {name}, found {amount!r}"
            ) from None
    if memory and quantity.value(str(memory)) < 1 << 20:
        raise ValueError(f'memory={memory!r} is less than 1 MiB: add a unit, as in "256Mi"')


def _escape(text: str) -> str:
    """Keep the kubelet from expanding `$(NAME)` and `$$`."""
    return text.replace("$", "$$")


def override(main: Object, fields: Mapping[str, Any]) -> Object:
    """Merge a user's fields into a container. Variables are merged by name."""
    merged: Object = merge_patch.apply(main, dict(fields))
    added = fields.get("env") or ()
    names = {each.get("name") for each in added}
    merged["env"] = [*(each for each in main["env"] if each["name"] not in names), *added]
    return merged


def pod(metadata: Object, main: Object, spec: Mapping[str, Any]) -> Object:
    defaults = {
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": 0,
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
    }
    merged = merge_patch.apply(defaults, dict(spec))
    merged["containers"] = [main, *merged.get("containers", ())]
    # An idle shell ignores SIGTERM, and would hold the pod's resources for 2 s after its deletion.
    annotations = {lifetimes.KILL_AT_ONCE: "true", declared_features.STRICT_ANNOTATION: "true"}
    metadata = merge_patch.apply(metadata, {"annotations": annotations})
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": merged}


def add_mounts(pod: Object, mounts: Mapping[str, Mount], shm_size: int | str | None) -> None:
    """Add volumes to the pod's main container, next to those from `container` and `spec`."""
    entries = [*mounts.items()]
    if shm_size is not None:
        entries.append(("/dev/shm", Mount.scratch(shm_size, in_memory=True)))
    spec = pod["spec"]
    main = spec["containers"][0]
    claims: dict[str, str] = {}
    for number, (path, mount) in enumerate(entries):
        if not isinstance(mount, Mount):
            raise TypeError(f"expected a raykube.Mount for {path}, found {mount!r}")
        if not os.path.isabs(path):
            raise ValueError(f"expected an absolute path in `mounts`, found {path}")
        name = new_name = f"{VOLUME_PREFIX}{number}"
        if claim := mount.source.get("persistentVolumeClaim"):
            # A kubelet mounts a claim only once for each pod.
            name = claims.setdefault(claim["claimName"], new_name)
        if name == new_name:
            spec["volumes"] = [*spec.get("volumes", ()), {**mount.source, "name": name}]
        use = {
            "name": name,
            "mountPath": os.fspath(path),
            "readOnly": mount.read_only,
            "subPath": mount.sub_path,
        }
        if mount.read_only and "hostPath" in mount.source:
            use["recursiveReadOnly"] = "IfPossible"
        main["volumeMounts"] = [*main.get("volumeMounts", ()), use]


def set_network(pod: Object, network: bool) -> None:
    """Request a pod with only a loopback interface, unless `network` is True."""
    if not isinstance(network, bool):  # Docker's value "none" would count as true.
        raise TypeError(f"expected True or False for `network`, found {network!r}")
    if network:
        return
    spec = pod["spec"]
    for field in ("hostNetwork", "hostPID"):
        if spec.get(field):
            raise ValueError(f"network=False cannot isolate a pod with {field}: remove one of them")
    for each in (*spec["containers"], *spec.get("initContainers", ())):
        if (each.get("securityContext") or {}).get("privileged"):
            raise ValueError("network=False cannot isolate a privileged container")
        for probe in ("startupProbe", "readinessProbe", "livenessProbe"):
            if each.get(probe) and "exec" not in each[probe]:
                raise ValueError(f"with network=False, a {probe} cannot connect: use `exec`")
    pod["metadata"]["annotations"][declared_features.OFFLINE_ANNOTATION] = "true"


def running_id(pod: Object, container: str) -> str:
    """Return the ID of a container's running instance, or ""."""
    for status in diagnostics.container_statuses(pod):
        if status["name"] == container and (status.get("state") or {}).get("running"):
            return str(status.get("containerID", ""))
    return ""


def exit_code(pod: Object, container: str) -> ExitCode | None:
    """Return a container's exit code, or None. Raises RuntimeError if it can have none."""
    for status in diagnostics.container_statuses(pod):
        stopped = (status.get("state") or {}).get("terminated")
        if status["name"] == container and stopped:
            code = ExitCode(stopped["exitCode"])
            if stopped.get("reason") == "OOMKilled":
                code.reason = "OOMKilled"
            return code
    if pod["status"].get("phase") == "Failed":
        raise _failure(pod)
    return None


def has_finished(pod: Object) -> bool:
    return pod["status"].get("phase") in ("Succeeded", "Failed")


def has_started(pod: Object) -> bool:
    """Return whether a pod is ready, or its command has exited. Raises RuntimeError."""
    for status in diagnostics.container_statuses(pod):
        if any(each.get("reason") in _START_ERRORS for each in status.get("state", {}).values()):
            raise _failure(pod)
    if pod["status"].get("phase") == "Failed" and pod["status"].get("reason"):
        raise _failure(pod)
    return meta.condition_is(pod, "Ready") or exit_code(pod, CONTAINER) is not None


def _failure(pod: Object) -> RuntimeError:
    cause = next(causes.problems(pod), "see its events")
    return RuntimeError(f"pod {meta.name(pod)} has failed: {cause}")
