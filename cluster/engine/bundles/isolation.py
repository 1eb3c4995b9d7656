"""The isolation levels of the process runtime, and the warnings for the weak levels.

- "root": a container has namespaces and a root file system of its own.
- "user": the same, inside a user namespace; all its users map to one host user.
- "traced": a container has no namespaces, but sees its own files through `engine.tracing`.
- "proot": the same, through proot.
- "plain": a container has only its own session, directory and environment.
"""

from __future__ import annotations

from cluster.engine.interface.containers import ContainerSpec, RuntimeFailure
from cluster.engine.system import capabilities, id_maps, landlock, sysctl

TRACED_WARNING = (
    "this node cannot create namespaces, so containers run without isolation: the pod can reach "
    "all files and processes of the node's user, keys and other pods included"
)


def proot_warning() -> str:
    if landlock.is_available():
        return TRACED_WARNING
    return (
        f"{TRACED_WARNING}, and read-only mounts are writable because the kernel lacks Landlock 2"
    )


def network_defaults() -> dict[str, str]:
    """Return the sysctls that let any user in a pod bind low ports and send pings.

    Docker and containerd 2 set the same defaults.
    """
    last_group = min(id_maps.available().last_gid, 2**31 - 1)
    return {
        "net.ipv4.ip_unprivileged_port_start": "0",
        "net.ipv4.ping_group_range": f"0 {last_group}",
    }


def capabilities_of(spec: ContainerSpec) -> frozenset[str]:
    add, drop = spec.add_capabilities, spec.drop_capabilities
    return capabilities.kept(add, drop, privileged=spec.privileged)


def refuse_what_is_not_there(spec: ContainerSpec, *, own_network: bool) -> None:
    """Raise RuntimeFailure for settings that this runtime would have to ignore."""
    kept = sysctl.IPC + sysctl.NETWORK if own_network else sysctl.IPC
    for name in spec.sandbox.sysctls if spec.sandbox else ():
        if not name.startswith(kept):
            text = f"sysctl {name} applies to the whole node and cannot be set for a pod"
            raise RuntimeFailure("CreateContainerError", text)
