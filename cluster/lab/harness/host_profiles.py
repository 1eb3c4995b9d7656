"""Describes the kinds of hosts that `cluster.lab.harness.hosts` can emulate."""

from __future__ import annotations

from dataclasses import dataclass

USER, USER_ID = "ray", 1000
GATEWAY = "10.77.0.254"
"""The switch's address: the default route, the name server and the HTTP proxy of the hosts."""
EXTERNAL = "192.0.2.1"
"""A second address of the switch, outside the hosts' subnet, for servers "on the internet"."""
EXTERNAL_NAMES = ("registry.test", "www.test", "registry-1.docker.io")
"""The names that resolve to `EXTERNAL`."""
PROXY_NAME, PROXY_PORT = "proxy.test", 3128


@dataclass(frozen=True)
class Profile:
    name: str
    is_root: bool = False
    has_own_system: bool = True
    """Whether a host has its own name, /etc, /run and /tmp, a default route and a name server."""
    has_firewall: bool = False
    has_subordinate_ids: bool = False
    is_laptop: bool = False
    """systemd-resolved, a mount below /usr, umask 027, 1,024 open files and a mandatory proxy."""
    is_container: bool = False
    """Bind mounts in /etc, and no /dev/net/tun."""
    has_seccomp_filter: bool = False
    is_batch_job: bool = False
    """A shared home and no labels. Each start has a new address and name, and an empty disk."""

    @property
    def programs(self) -> dict[str, str]:
        """Return the programs that the emulation needs, each with its Debian package."""
        candidates = (
            (True, "ip", "iproute2"),
            (True, "nsenter", "util-linux"),
            (True, "unshare", "util-linux"),
            (self.has_own_system, "dnsmasq", "dnsmasq-base"),
            (self.has_firewall or self.is_laptop, "iptables", "iptables"),
            (self.has_subordinate_ids, "newuidmap", "uidmap"),
            (self.is_laptop, "tinyproxy", "tinyproxy-bin"),
        )
        return {program: package for is_needed, program, package in candidates if is_needed}


PROFILES = {
    profile.name: profile
    for profile in (
        Profile("root", is_root=True, has_own_system=False),
        Profile("firewall", is_root=True, has_firewall=True),
        Profile("user", has_subordinate_ids=True),
        Profile("user-single-id"),
        Profile("laptop", is_laptop=True),
        Profile("container", is_container=True),
        Profile("restricted", is_container=True, has_seccomp_filter=True),
        Profile("slurm", is_batch_job=True),
    )
}
