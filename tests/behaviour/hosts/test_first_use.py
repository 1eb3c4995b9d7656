"""The README's first steps work for an ordinary user."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest
from package_sources import add_apt_source, add_pip_source
from profile_hosts import hide, login, profile_hosts

from cluster.lab.harness.host_profiles import USER_ID
from fresh_host.system import copy_project

ROOT = Path(__file__).parents[3]
pytestmark = [
    pytest.mark.cluster,
    pytest.mark.more,
    pytest.mark.timeout(1200),
    pytest.mark.needs("host-profiles", "helpers"),
]


@pytest.mark.parametrize("profile", ["user", "user-single-id", "restricted"])
def test_the_ray_example_runs_next_to_a_ray_head_on_the_port_of_redis(profile: str) -> None:
    with profile_hosts(profile, agents=True) as hosts:
        for number in hosts.numbers:
            hide(hosts, number, "redis-server")  # Only the image has Redis.
        hide(hosts, 2, "proot", "slirp4netns", "pasta", "nft", "iptables", "haproxy")
        output = login(hosts).run("python", str(ROOT / "examples/ray/redis_from_tasks.py"))
    assert "Ray tasks stored 7837 primes" in output
    assert "Redis still has 7837 primes" in output


def test_a_clean_clone_serves_the_guestbook_on_a_laptop() -> None:
    with profile_hosts("laptop", 1, ray=False, registry=False) as hosts:
        helpers = {"slirp4netns": Path("/usr/bin/slirp4netns"), "nftables": Path("/usr/sbin/nft")}
        hide(hosts, 1, "pasta", "newuidmap", *helpers.values())
        add_apt_source(hosts, helpers, "[trusted=yes]")
        add_pip_source(hosts)
        clone = hosts.shared / "clone"
        copy_project(clone, USER_ID)
        subprocess.run(["chmod", "-R", "o=", clone], check=True)  # as with umask 027
        path = hosts.environment["PATH"].removeprefix(f"{Path(sys.executable).parent}:")
        environment = ("env", "-C", str(clone), f"PATH={path}")
        python, user = f"PYTHON={Path(sys.executable).resolve()}", login(hosts)

        for _ in range(2):
            output = user.run(*environment, python, "scripts/run", usual_s=600)
            (url,) = re.findall(r"^Open (http://\S+)$", output, re.MULTILINE)
            # A browser bypasses the laptop's proxy for loopback, but BusyBox ignores NO_PROXY.
            assert url.startswith("http://127.0.0.1:")
            page = user.run("busybox", "wget", "-Y", "off", "-qO-", url)
            assert "back end guestbook-backend" in page
        installed = user.run("sh", "-c", "ls ~/.local/share/raykube/*/bin").split()
        assert installed == ["nft", "slirp4netns"]
        lookup = ("exec", "deployment/guestbook", "--", "getent", "hosts", "www.test")
        assert "192.0.2.1" in user.kubectl(*lookup)
        user.run(*environment, ".venv/bin/raykube", "down")
