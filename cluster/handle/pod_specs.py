"""Builds the pods of `Cluster.run`, and judges their start. This module does no I/O."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import Any

from cluster.handle import causes, diagnostics
from cluster.machinery import lifetimes, meta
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


def _escape(text: str) -> str:
    """Keep the kubelet from expanding `$(NAME)` and `$$`."""
    return text.replace("$", "$$")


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
    metadata = merge_patch.apply(metadata, {"annotations": {lifetimes.KILL_AT_ONCE: "true"}})
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": merged}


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
