"""The README's first steps work for an ordinary user."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from package_sources import add_apt_source, add_pip_source
from profile_hosts import hide, login, profile_hosts

from cluster.harness.host_profiles import USER_ID

ROOT = Path(__file__).parents[3]
pytestmark = [
    pytest.mark.cluster,
    pytest.mark.more,
    pytest.mark.timeout(1200),
    pytest.mark.needs("host-profiles"),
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


def copy_checkout(target: Path) -> None:
    """Copy the files that a clone would have, including uncommitted changes."""
    listing = ["git", "ls-files", "--cached", "--others", "--exclude-standard"]
    for name in subprocess.check_output(listing, cwd=ROOT, text=True).splitlines():
        if (ROOT / name).is_file():
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, target / name)
    subprocess.run(["chown", "-R", f"{USER_ID}:{USER_ID}", target], check=True)
    subprocess.run(["chmod", "-R", "o=", target], check=True)  # as with umask 027


def test_a_clean_clone_serves_the_guestbook_on_a_laptop() -> None:
    with profile_hosts("laptop", 1, ray=False, registry=False) as hosts:
        helpers = {"slirp4netns": Path("/usr/bin/slirp4netns"), "nftables": Path("/usr/sbin/nft")}
        hide(hosts, 1, "pasta", "newuidmap", *helpers.values())
        add_apt_source(hosts, helpers, "[trusted=yes]")
        add_pip_source(hosts)
        copy_checkout(clone := hosts.shared / "clone")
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
