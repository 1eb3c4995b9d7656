"""Checks whether this host supports pod network namespaces, by creating one."""

from __future__ import annotations

import os
import threading

from cluster.engine.system import linux
from cluster.netfilter.rtnetlink import Netlink

_FORWARDING = "/proc/sys/net/ipv4/ip_forward"
_IPV6_OFF = "/proc/sys/net/ipv6/conf/all/disable_ipv6"


def why_not() -> str:
    """Return why this host cannot give pods their own network namespaces, or "" if it can."""
    if os.geteuid() != 0:
        return "pod network namespaces require a node that runs as root"
    if not os.access(_FORWARDING, os.W_OK):
        return f"{_FORWARDING} cannot be written"
    found: list[str] = []
    # Its namespace is destroyed when it exits.
    trial = threading.Thread(target=_try, args=(found,))
    trial.start()
    trial.join()
    return "".join(found)


def why_not_ipv6() -> str:
    """Return why pods cannot have IPv6 addresses on this host, or ""."""
    try:
        with open(_IPV6_OFF, encoding="utf-8") as file:
            return "IPv6 is disabled on this host (disable_ipv6)" if int(file.read()) else ""
    except FileNotFoundError:
        return "this host's kernel has no IPv6 support"


def _try(found: list[str]) -> None:
    try:
        linux.unshare(linux.CLONE_NEWNET)
        own = os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)
        try:
            with Netlink() as inside:
                inside.add_pair("trial0", "trial1", own, 1500)
        finally:
            os.close(own)
    except OSError as error:
        found.append(f"cannot create network namespaces on this host: {error}")
