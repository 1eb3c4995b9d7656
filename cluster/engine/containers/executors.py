"""Finds the programs that can run a node's OCI bundles, and chooses the default."""

from __future__ import annotations

import logging
import os
import re
import subprocess
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass

from cluster.engine.system.host import find_program

log = logging.getLogger(__name__)

AUTO = "auto"
PREFERRED = ("runc", "crun")
"""What `auto` tries, in this order."""
_KNOWN: Mapping[str, Sequence[str]] = {
    "runc": ["runc"],
    "crun": ["crun"],
    # Each container has its own gVisor kernel, so only the host's stack lets them share the
    # pod's network namespace.
    "runsc": ["runsc", "--network=host"],
    "kata-runtime": ["kata-runtime"],
}
_VERSION_TIMEOUT_S = 10.0


@dataclass(frozen=True)
class Executor:
    """A program that runs OCI bundles.

    `command` is an OCI runtime with its global options, or is empty for the built-in executor.
    """

    name: str
    command: tuple[str, ...] = ()

    @property
    def shares_host_kernel(self) -> bool:
        """Whether containers are known to run on the host's kernel, with its /sys and cgroups."""
        return not self.command or os.path.basename(self.command[0]) in (*PREFERRED, "youki")

    def describe(self) -> str:
        """Return the executor's name and version, such as "runc-1.1.5". This call blocks."""
        if not self.command:
            return self.name
        try:
            output = subprocess.check_output(
                [self.command[0], "--version"], text=True, timeout=_VERSION_TIMEOUT_S
            )
        except (OSError, subprocess.SubprocessError):
            output = ""
        version = re.search(r"\d+(\.\d+)+", output)
        return f"{self.name}-{version[0]}" if version else self.name


BUILTIN = Executor("builtin")


def installed(configured: Mapping[str, Sequence[str]]) -> dict[str, Executor]:
    """Return the installed OCI runtimes, such as runc, keyed by RuntimeClass handler name.

    `configured` adds runtimes or overrides their commands.
    """
    found = {BUILTIN.name: BUILTIN}
    for name, command in {**_KNOWN, **configured}.items():
        if command and (program := find_program(command[0])):
            found[name] = Executor(name, (os.path.abspath(program), *command[1:]))
    return found


async def choose(
    requested: str,
    available: Mapping[str, Executor],
    probe: Callable[[Executor], Awaitable[str]] | None,
) -> Executor:
    """Return the default executor. Raises ValueError if the requested executor does not work.

    `probe` runs a test container and returns an error message or "". `probe` is None if the node
    does not run as root.
    """
    if requested == BUILTIN.name:
        return BUILTIN
    for name in PREFERRED if requested == AUTO else [requested]:
        if name not in available:
            problem = "it is not installed"
        elif probe is None:
            problem = "the node runs neither as root nor in a rootless cluster's namespaces"
        elif not (problem := await probe(available[name])):
            return available[name]
        if requested != AUTO:
            hint = "install it, or use `--oci-runtime builtin`"
            raise ValueError(f"the OCI runtime {name} cannot be used: {problem}; {hint}")
        log.info("the OCI runtime %s is not used: %s", name, problem)
    return BUILTIN
