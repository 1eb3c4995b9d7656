"""Lets the traffic that pods need through the host's firewall, and no other traffic.

Docker and some firewalls block forwarding, and ufw blocks incoming traffic. Cluster DNS and some
Services are served on the host itself, so pods need some incoming traffic to be accepted. The
destination address cannot identify that traffic, because a host program that listens on the
wildcard address also responds at every node and Service address. The rules therefore match sockets
that are bound to one of the cluster's addresses.
"""

from __future__ import annotations

import logging
import re
import shutil
from collections.abc import Sequence

from cluster.netfilter import command, families
from cluster.netfilter.command import run

log = logging.getLogger(__name__)

_ZONE = "--zone=trusted"
_TRACKED = "-m conntrack --ctstate ESTABLISHED,RELATED,DNAT"


def open_for(pods: str, cluster_ranges: Sequence[str]) -> None:
    """Add the rules for one pod CIDR, unless they are all present.

    `cluster_ranges` are the CIDRs of all pods, Services and load balancers, in the same IP family.
    """
    if error := _replace_rules(pods, _rules(pods, cluster_ranges, "-m socket")):
        log.warning("failed to add firewall rules, so pod traffic may be blocked: %s", error)
        # Without the kernel's socket match, only cluster DNS can be recognized.
        _replace_rules(pods, _rules(pods, cluster_ranges, "-p udp --dport 53"))
    if _has_firewalld():
        _confine_trusted(pods, cluster_ranges)
        run("firewall-cmd", "-q", _ZONE, f"--add-source={pods}")


def close_for(pods: str) -> None:
    if error := _replace_rules(pods, []):
        log.warning("failed to remove the firewall rules for %s: %s", pods, error)
    if _has_firewalld():
        run("firewall-cmd", "-q", _ZONE, f"--remove-source={pods}")
    if shutil.which("firewall-cmd"):
        command.delete_table(_name(pods), families.of(pods))


def _name(pods: str) -> str:
    return "raykube-firewall-" + re.sub("[^0-9a-f]", "-", pods)


def _rules(pods: str, cluster_ranges: Sequence[str], served: str) -> list[str]:
    """Return the iptables commands for a pod CIDR.

    Traffic inside the cluster is accepted before the host's rules. Other forwarded traffic is
    accepted after them, so that only the chain's policy is overridden.
    """
    rules = [
        f"-I INPUT -s {pods} {_TRACKED}",
        *(f"-I INPUT -s {pods} -d {to} {served}" for to in cluster_ranges),
        *(f"-I FORWARD {side} {pods} {_TRACKED}" for side in ("-s", "-d")),
        *(f"-I FORWARD -s {pods} -d {other}" for other in cluster_ranges),
        *(f"-I FORWARD -s {other} -d {pods}" for other in cluster_ranges),
        *(f"-A FORWARD {side} {pods}" for side in ("-s", "-d")),
    ]
    return [f"{rule} -m comment --comment {_name(pods)} -j ACCEPT" for rule in rules]


def _replace_rules(pods: str, rules: Sequence[str]) -> str:
    """Replace the iptables rules of a pod CIDR in one transaction, and return an error or ""."""
    family = families.of(pods)
    if not shutil.which(family.iptables):
        return ""
    try:
        listed = command.output(family.iptables, "-w", "-S").splitlines()
    except OSError as error:
        return str(error)
    # raykube 0.2 accepted all traffic of pods, with rules that have no comment.
    unmarked = [
        f"-A {match} {pods} -j ACCEPT" for match in ("INPUT -s", "FORWARD -s", "FORWARD -d")
    ]
    present = [line for line in listed if _name(pods) in line.split()]
    if len(present) == len(rules) > 0:
        return ""
    if set(unmarked) <= set(listed):
        present += unmarked
    if not (changes := [*(f"-D{line[2:]}" for line in present), *rules]):
        return ""
    return run(*command.restoring(family), text="\n".join(["*filter", *changes, "COMMIT\n"]))


def _has_firewalld() -> bool:
    """Whether firewalld is running. It can drop traffic that the iptables rules have accepted."""
    return shutil.which("firewall-cmd") is not None and not run("firewall-cmd", "-q", "--state")


def _confine_trusted(pods: str, cluster_ranges: Sequence[str]) -> None:
    """Close the host's ports to pods, except for the ports that firewalld's default zone lists.

    firewalld forwards the traffic of pods only if they are in the zone `trusted`, which would also
    open every port of the host to them.
    """
    family = families.of(pods)
    try:
        listed = command.output("firewall-cmd", "--list-ports")
        open_ports = re.findall(r"([\d-]+)/(tcp|udp|sctp)", listed)
        rules = [
            f"{family.ip} saddr != {pods} accept",
            "ct state established,related accept",
            "ct status dnat accept",
            "iif lo accept",
            "meta l4proto { icmp, ipv6-icmp } accept",
            *(f"{family.ip} daddr {to} socket wildcard 0 accept" for to in cluster_ranges),
            *(f"{protocol} dport {ports} accept" for ports, protocol in open_ports),
            family.refuse,
        ]
        chain = f"chain in {{ type filter hook input priority filter; {'; '.join(rules)}; }}"
        command.replace_table(_name(pods), chain, family)
    except OSError as error:
        log.warning("pods can reach ports that firewalld closes; install nftables: %s", error)
