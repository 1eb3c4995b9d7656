"""Decides whether a command's exit code is its own result. This module does no I/O."""

from __future__ import annotations

from dataclasses import dataclass

from cluster.engine.interface.containers import Container
from cluster.engine.interface.interactive import Outcome
from cluster.machinery.node_commands import Exit, Reason

_LOWEST_KILL_CODE = 128
"""Signals give higher codes, and gVisor reports this one if its sandbox has died."""


@dataclass(frozen=True)
class Surroundings:
    """The state of a command's container and pod at one moment."""

    container: Container | None
    termination: str = ""
    """Why the kubelet is stopping the container, or "" if it is not."""

    @property
    def is_running(self) -> bool:
        return self.container is not None and self.container.running

    def describe_container(self) -> str:
        if self.container is None:
            return "the container is not running"
        cause = f" ({self.container.reason})" if self.container.reason else ""
        return f"the container has exited with code {self.container.exit_code}{cause}"


def may_have_been_killed(outcome: Outcome) -> bool:
    return outcome.code >= _LOWEST_KILL_CODE


def of_failed_start(message: str, now: Surroundings, *, has_node_failed: bool = False) -> Exit:
    if now.termination:
        return Exit(Reason.POD_TERMINATED, message=now.termination)
    if not now.is_running:
        return Exit(Reason.NOT_RUNNING, message=f"{now.describe_container()}: see logs()")
    return Exit(Reason.LOST if has_node_failed else Reason.START_ERROR, message=message)


def of_outcome(
    outcome: Outcome, before: Surroundings, after: Surroundings, *, is_past_deadline: bool
) -> Exit:
    """Judge a command by the states at its start and after its exit."""
    code = outcome.code
    died_with_container = may_have_been_killed(outcome) and not after.is_running
    # Once a server in the pod has its stop signal, any exit code may be a consequence. Only a
    # command that was knowingly run during the grace period, and has succeeded, is trusted.
    if after.termination and not (before.termination and code == 0):
        return Exit(Reason.POD_TERMINATED, code, after.termination)
    if outcome.was_host_out_of_memory and not is_past_deadline:
        text = "the kernel has killed a process because the host, not the pod, was out of memory"
        return Exit(Reason.HOST_OUT_OF_MEMORY, code, text)
    container_reason = after.container.reason if after.container is not None else ""
    if died_with_container:
        is_memory = container_reason == Reason.OUT_OF_MEMORY
        reason = Reason.OUT_OF_MEMORY if is_memory else Reason.CONTAINER_EXITED
        return Exit(reason, code, after.describe_container())
    if is_past_deadline and not outcome.has_exited:
        return Exit(Reason.TIMED_OUT, code)
    if outcome.ran_out_of_memory:
        return Exit(Reason.OUT_OF_MEMORY, code, "the kernel has killed a process of the container")
    if outcome.is_container_exiting:
        return Exit(Reason.CONTAINER_EXITED, code, "the container is exiting")
    if not outcome.has_exited:
        return Exit(Reason.LOST, code, "the process that supervised the command was killed")
    return Exit(Reason.EXITED, code)
