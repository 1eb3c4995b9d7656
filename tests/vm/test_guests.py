"""Clusters on a distribution's own kernel, with systemd, udev, logind and cgroup v2."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from vm.guest import Guest, Options, booted

pytestmark = [pytest.mark.more, pytest.mark.timeout(3 * 3600), pytest.mark.needs("guests")]
X86, ARM = (
    pytest.param(name, marks=pytest.mark.needs(f"qemu-{name}")) for name in ("x86_64", "aarch64")
)
UP = "raykube up --nodes=1 --members=1 --no-metrics --no-ingress --wait=900s"
DUAL_STACK = (
    "--cluster-cidr=10.244.0.0/16,fd00:10:244::/112 "
    "--service-cluster-ip-range=10.96.0.0/16,fd00:10:96::/112"
)
STEPS = "python tests/vm/steps.py"


@pytest.fixture(params=[X86, ARM])
def guest(request: pytest.FixtureRequest) -> Iterator[Guest]:
    with booted(Options(request.param, has_nfs_home=True)) as (only,):
        yield only


def test_root_serves_both_families_and_programs_see_their_memory_limit(guest: Guest) -> None:
    guest.run("root", f"{UP} {DUAL_STACK}")
    assert "from [fd00:10:96:" in guest.run("root", f"{STEPS} deploy fetch_page")
    assert f"sees {256 << 20}" in guest.run("root", f"{STEPS} show_memory_limit")


def test_a_users_cluster_on_an_nfs_home_serves_after_a_logout(guest: Guest) -> None:
    assert "logout" not in guest.run("user", f"{UP}; {STEPS} deploy")
    guest.run("root", "while loginctl show-user user | grep -q State=active; do sleep 1; done")
    guest.run("root", "sleep 15")  # logind waits for UserStopDelaySec, which is 10 s.
    assert "from hello" in guest.run("user", f"{STEPS} fetch_page")


def test_without_namespaces_an_image_serves_and_up_warns_about_a_logout(guest: Guest) -> None:
    guest.run("root", "sysctl user.max_user_namespaces=0; rm /usr/bin/proot")
    output = guest.run("user", f"export RAYKUBE_HOME=/var/tmp/rk; {UP}; {STEPS} deploy fetch_page")
    for text in ("no isolation", "enable-linger", "from hello"):
        assert text in output


@pytest.mark.parametrize("architecture", [X86])
def test_two_guests_have_their_own_clocks_and_reconnect_after_a_reset(architecture: str) -> None:
    day_s = 86400
    options = Options(architecture, "1G"), Options(architecture, "1G", clock_offset_s=2 * day_s)
    with booted(*options) as (first, second):
        second.run("root", "touch /kept /run/lost; sync")
        second.reset()
        second.run("root", f"test -e /kept; test ! -e /run/lost; busybox ping -c1 {first.address}")
        assert int(second.run("root", "date +%s")) > int(first.run("root", "date +%s")) + day_s
