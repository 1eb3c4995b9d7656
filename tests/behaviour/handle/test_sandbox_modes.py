"""Sandboxes on Debian in every mode: Inspect's self-checks, and requests for isolation."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import debian_image
import image_archives
import pytest
from patience import seconds
from profile_hosts import login, profile_hosts

from cluster.lab.harness.hosts import Hosts

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.more,
    pytest.mark.timeout(1800),
    pytest.mark.needs("host-profiles", "mmdebstrap", "uv", "x86-64"),
]
HERE = Path(__file__).parent
PROVIDER = HERE.parents[2] / "examples/inspect_provider/raykube_sandbox.py"
INSPECT = "inspect-ai==0.3.299"
CHECK_COUNT = 50
AS_ROOT, AS_USER = "debian:root", "debian:user"
PROFILES = {
    "root": "firewall",
    "subordinate-ids": "user",
    "single-id": "user-single-id",
    "no-namespaces": "restricted",
}
NEED_A_USER = {
    "test_read_file_not_allowed",
    "test_write_binary_file_without_permissions",
    "test_write_text_file_without_permissions",
}
NEED_ROOT = {"test_exec_as_user", "test_read_file_as_user", "test_write_file_as_user"}


@pytest.fixture(scope="module", params=PROFILES)
def mode(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def hosts(mode: str) -> Iterator[Hosts]:
    layers = [debian_image.base_layer()]
    with profile_hosts(PROFILES[mode], 1, ray=False, registry=False) as hosts:
        user = login(hosts)
        small = ("--nodes=1", "--members=1", "--no-metrics", "--no-ingress", "--host-files=never")
        user.raykube("up", *small, f"--wait={seconds(120):.0f}s")
        for name, uid in ((AS_ROOT, "0"), (AS_USER, "65534")):
            path = hosts.shared / f"{uid}.tar"
            image_archives.archive(path, [name], layers, Env=[], User=uid, WorkingDir="/tmp")
            user.raykube("images", "load", str(path))
        yield hosts
        user.raykube("down")


def run_program(hosts: Hosts, name: str, *arguments: str):
    program = shutil.copy(HERE / name, hosts.shared)
    variables = (f"PYTHONPATH={hosts.shared}/packages", f"INSPECT_LOG_DIR={hosts.home}/logs")
    output = login(hosts).run("env", *variables, sys.executable, program, *arguments)
    return json.loads(output.splitlines()[-1])


def test_isolation_is_enforced_or_refused(mode: str, hosts: Hosts) -> None:
    assert run_program(hosts, "isolation_probes.py", AS_ROOT) == {
        "network": "refused" if mode == "no-namespaces" else "enforced",
        "mounts": "enforced",
        "root": "enforced",
        "shm": "enforced",
        "users": "enforced" if mode == "root" else "refused",
    }


def test_only_the_documented_checks_of_inspect_fail(mode: str, hosts: Hosts) -> None:
    install = [f"{sys.prefix}/bin/uv", "pip", "install", "--quiet", f"--python={sys.executable}"]
    if network := os.environ.get("OUTER_NETWORK"):  # A worker cannot reach the package index.
        install = ["nsenter", f"--net={network}", *install]
    subprocess.run([*install, f"--target={hosts.shared}/packages", INSPECT], check=True)
    shutil.copy(PROVIDER, hosts.shared)

    results = run_program(hosts, "inspect_checks.py", AS_ROOT, AS_USER)

    as_root, as_user = ({name: e for name, e in each.items() if e} for each in results)
    print(mode, json.dumps({"as root": as_root, "as a user": as_user}, indent=1))
    assert [*map(len, results)] == [CHECK_COUNT, CHECK_COUNT]
    emulates_users = mode in ("single-id", "no-namespaces")
    unchecked = {"test_read_file_as_user"} if emulates_users else set()
    assert set(as_root) == NEED_A_USER | unchecked
    # With a single ID, a container that is not root runs without the tracer.
    unchecked = {"test_read_file_not_allowed"} if mode == "no-namespaces" else set()
    assert set(as_user) == NEED_ROOT | unchecked
    assert login(hosts).kubectl("get", "pods", "--output=name") == ""
