"""Each host profile has the properties that break programs on real hosts of its kind."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
from profile_hosts import login, profile_hosts

pytestmark = [pytest.mark.cluster, pytest.mark.needs("host-profiles")]
MAP_SUBORDINATE_IDS = ("unshare", "--user", "--map-auto", "--map-root-user", "true")
SERVE = "setsid busybox httpd -h /etc -p {port} >/dev/null 2>&1"


@pytest.mark.parametrize(
    ("profile", "namespaces", "subordinate_ids", "tun"),
    [
        ("user", True, True, True),
        ("user-single-id", True, False, True),
        ("container", True, False, False),
        ("restricted", False, False, False),
    ],
)
def test_privileges_of_an_ordinary_user(
    profile: str, namespaces: bool, subordinate_ids: bool, tun: bool
) -> None:
    accounts = Path("/etc/passwd").read_text()
    with profile_hosts(profile, 1, ray=False, registry=False) as hosts:
        user = login(hosts)
        assert user.run("id") == "uid=1000(ray) gid=1000(ray) groups=1000(ray)\n"
        assert (user.tried("unshare", "-rnm", "true").returncode == 0) == namespaces
        assert (user.tried(*MAP_SUBORDINATE_IDS).returncode == 0) == subordinate_ids
        assert (user.tried("sh", "-c", ": </dev/net/tun").returncode == 0) == tun
        assert (" /etc/hosts " in user.run("cat", "/proc/mounts")) != tun
        assert " ro," in user.run("grep", "/sys/fs/cgroup ", "/proc/mounts")
        assert Path("/etc/passwd").read_text() == accounts
    assert not hosts.shared.exists()


@pytest.mark.more
def test_a_laptop_has_a_stub_resolver_and_reaches_the_registry_only_through_its_proxy() -> None:
    with profile_hosts("laptop", 1, ray=False) as hosts:
        user = login(hosts)
        assert user.run("sh", "-c", "umask; ulimit -Sn").split() == ["0027", "1024"]
        assert "nameserver 127.0.0.53" in user.run("cat", "/etc/resolv.conf")
        assert "192.0.2.1" in user.run("getent", "hosts", "registry.test")
        catalog = ("curl", "-fsS", "https://registry.test/v2/_catalog")
        assert "library/redis" in user.run(*catalog)
        assert "connect" in user.tried(*catalog, "--noproxy", "*").stderr


@pytest.mark.more
def test_a_firewall_admits_only_the_documented_ports() -> None:
    with profile_hosts("firewall", ray=False, registry=False) as hosts:
        for port in (6443, 8000):
            subprocess.run([*hosts.as_root(2), "sh", "-c", SERVE.format(port=port)], check=True)
        user = login(hosts)
        assert user.run("curl", "-fsS", f"{hosts.address(2)}:6443/hostname") == "host-2\n"
        assert user.tried("curl", "-m1", f"{hosts.address(2)}:8000/hostname").returncode == 28
        assert "-P FORWARD DROP" in user.run("iptables", "-S")


@pytest.mark.more
def test_a_slurm_host_returns_with_a_new_address_and_only_its_shared_home() -> None:
    with profile_hosts("slurm", ray=False, registry=False) as hosts:
        user = login(hosts)
        user.run("touch", f"{hosts.home}/kept", "/tmp/lost", "/var/tmp/lost", f"{hosts.disk}/lost")
        hosts.power_off(1)
        hosts.power_on(1)
        assert user.run("hostname", "-I").split() == [hosts.address(1)] == ["10.77.0.3"]
        assert "lost" not in user.run("ls", "/tmp", "/var/tmp", hosts.disk)
        assert user.run("ls", hosts.home, number=2) == "kept\nray_bootstrap_config.yaml\n"
