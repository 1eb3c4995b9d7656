"""Configures the host's firewall to forward and accept the traffic of a node's pods.

Docker and some firewalls block forwarding, and ufw blocks incoming traffic. Services and DNS are
served on the host itself, so pods need incoming traffic to be accepted too.
"""

from __future__ import annotations

import logging
import shutil

from cluster.netfilter import families
from cluster.netfilter.command import run

log = logging.getLogger(__name__)

_ZONE = "--zone=trusted"


def admit(pod_cidr: str) -> None:
    """Allow the traffic of one pod CIDR. Idempotent."""
    iptables = families.of(pod_cidr).iptables
    for rule in _rules(pod_cidr):
        if run(iptables, "-w", "-C", *rule) and (error := run(iptables, "-w", "-I", *rule)):
            log.warning("failed to add a firewall rule, so pod traffic may be blocked: %s", error)
    if _has_firewalld():
        run("firewall-cmd", "-q", _ZONE, f"--add-source={pod_cidr}")


def forget(pod_cidr: str) -> None:
    for rule in _rules(pod_cidr):
        run(families.of(pod_cidr).iptables, "-w", "-D", *rule)
    if _has_firewalld():
        run("firewall-cmd", "-q", _ZONE, f"--remove-source={pod_cidr}")


def _rules(pod_cidr: str) -> list[list[str]]:
    """Return the rules as iptables arguments, or none if iptables is not installed."""
    if not shutil.which(families.of(pod_cidr).iptables):
        return []
    ways = (("INPUT", "-s"), ("FORWARD", "-s"), ("FORWARD", "-d"))
    return [[chain, way, pod_cidr, "-j", "ACCEPT"] for chain, way in ways]


def _has_firewalld() -> bool:
    """Whether firewalld runs. Its chains come after iptables and would drop the traffic."""
    return shutil.which("firewall-cmd") is not None and not run("firewall-cmd", "-q", "--state")
