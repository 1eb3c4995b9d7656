"""Checks which sysctls a pod may set on this node. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Sequence

from cluster.engine.system.sysctl import SWAPPED
from cluster.machinery.meta import Object
from cluster.machinery.podsecurity.baseline import SYSCTLS


def with_dots(name: str) -> str:
    """Convert a sysctl name to its dotted form.

    For example, "net/ipv4/conf/eth0.1/x" becomes "net.ipv4.conf.eth0/1.x". The first separator
    determines which form a name is in.
    """
    first = next((character for character in name if character in "./"), ".")
    return name.translate(SWAPPED) if first == "/" else name


def forbidden(pod: Object, allowed: Sequence[str] | None) -> str:
    """Return why the node rejects the pod's sysctls, or "" if it allows them.

    `allowed` lists the permitted unsafe sysctls by name or as "prefix*". If it is None, all
    namespaced sysctls are allowed.
    """
    if allowed is None:
        return ""
    for each in (pod["spec"].get("securityContext") or {}).get("sysctls") or ():
        name = with_dots(each["name"])
        if name not in SYSCTLS and not any(_fits(name, pattern) for pattern in allowed):
            return f'forbidden sysctl: "{name}" not allowlisted'
    return ""


def _fits(name: str, pattern: str) -> bool:
    wanted = with_dots(pattern)
    return name.startswith(wanted[:-1]) if wanted.endswith("*") else name == wanted
