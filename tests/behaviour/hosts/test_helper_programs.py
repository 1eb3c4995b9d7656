"""Hosts without proot, nft and the other helper programs obtain them without root."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path

import pytest
from package_sources import add_apt_source
from profile_hosts import hide, login, profile_hosts

from actors.hosts.helper_programs import HELPERS
from cluster.lab.harness.hosts import Hosts

pytestmark = [pytest.mark.cluster, pytest.mark.needs("helpers", "apt", "host-profiles")]

ASK_WORKER = """
import json, resource, sys
from actors.hosts import ray as ray_host
ray_host.connect("auto", "test")
[worker] = [host for host in ray_host.machines() if host.address == "10.77.0.2"]
limits = ray_host.ask(worker, "resource:getrlimit", resource.RLIMIT_NOFILE)
print(json.dumps([limits, ray_host.ask(worker, "subprocess:getstatusoutput", sys.argv[1])]))
"""
USE_ALL = """set -e
proot -0 id -un; slirp4netns --version; haproxy -v
unshare -rn sh -ec 'iptables -A INPUT -m comment --comment plugin; iptables-save; nft list tables'
"""


def proot_files() -> list[Path]:
    listing = subprocess.check_output(["ldd", "/usr/bin/proot"], text=True)
    return [Path("/usr/bin/proot"), Path(re.findall(r"/\S+libtalloc\S+", listing)[0])]


def add_proot_source(hosts: Hosts, options: str) -> None:
    program, library = proot_files()
    add_apt_source(hosts, {"proot": program, "test-library": library}, options)


def test_install_helpers_uses_only_sources_that_apt_trusts() -> None:
    with profile_hosts("restricted", 1, ray=False, registry=False) as hosts:
        user = login(hosts)
        hide(hosts, 1, *proot_files())
        add_proot_source(hosts, "")
        refused = user.tried("raykube", "install-helpers")
        assert refused.returncode == 1
        assert "does not have a Release file" in refused.stderr
        assert "install proot with the system's package manager" in refused.stderr

        add_proot_source(hosts, "[trusted=yes]")
        paths = dict(line.split() for line in user.raykube("install-helpers").splitlines())
        assert paths["nft"] == "/usr/sbin/nft"
        assert user.run(paths["proot"], "-0", "id", "-un") == "root\n"
        assert "apt" not in user.run("ls", "/tmp")

        hide(hosts, 1, "apt-get", "nft")
        assert "install nft: this needs apt" in user.tried("raykube", "install-helpers").stderr


def test_a_worker_receives_system_programs_and_downloaded_programs() -> None:
    with profile_hosts("laptop", registry=False) as hosts:
        user = login(hosts)
        hide(hosts, 1, *proot_files())
        hide(hosts, 2, *proot_files(), *HELPERS, *Path("/usr/lib").glob("*/xtables/*comment.so"))
        add_proot_source(hosts, "[trusted=yes]")
        user.raykube("install-helpers")
        response = user.run("python", "-c", ASK_WORKER, USE_ALL).splitlines()[-1]
    (soft, hard), (code, output) = json.loads(response)
    assert code == 0, output
    for text in ("root\n", "libslirp", "HAProxy", "--comment plugin", "table ip filter"):
        assert text in output
    assert soft == min(hard, 1 << 20)
