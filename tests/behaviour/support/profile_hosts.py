"""Emulated hosts with a profile, and a registry on their switch that serves `server_images`.

The registry uses TLS with a CA that the hosts trust. It is both registry.test and the hosts'
docker.io, so `redis:7-alpine` and `registry.test/library/redis:7-alpine` need no settings.

To add the registry to the hosts of `raykube hosts create --profile NAME`, run:

    PYTHONPATH=tests .venv/bin/python tests/behaviour/support/profile_hosts.py
"""

from __future__ import annotations

import atexit
import functools
import json
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import server_images
from patience import eventually
from ray_machines import Machine
from registries import docker_registry

from actors.hosts import ray_head, ray_lean
from cluster.cli.multihost import hosts_commands
from cluster.lab.harness.host_profiles import EXTERNAL, EXTERNAL_NAMES
from cluster.lab.harness.hosts import SWITCH, Hosts
from cluster.lifecycle.directory import clusters
from cluster.pki import Authority

TRUSTED = "etc/ssl/certs/ca-certificates.crt"


@contextmanager
def profile_hosts(
    profile: str, count: int = 2, *, agents: bool = False, registry: bool = True, **options: Any
) -> Iterator[Hosts]:
    """Yield running hosts, for a test that needs `host-profiles`. `options` go to `Hosts`.

    With `agents`, Ray starts more slowly, and supports runtime environments.
    """
    settings = {"SSL_CERT_FILE": f"/{TRUSTED}"}  # Python from conda has its own CA file.
    if options.get("ray", True):
        settings |= ray_head.SETTINGS | ({} if agents else {"RAY_START_HOOK": ray_lean.HOOK})
    settings |= options.pop("settings", {})
    with Hosts(count, profile=profile, settings=settings, labels=False, **options) as hosts:
        if registry:
            serve_images(hosts)
        yield hosts


def login(hosts: Hosts, number: int = 1) -> Machine:
    """Return a session of the profile's user, with the default paths of raykube and kubectl."""
    return Machine(hosts, f"{hosts.home}/.raykube", number, f"{hosts.home}/.kube/config")


def mount_cgroups(hosts: Hosts) -> None:
    """Give an emulated host the real host's cgroups, without which runc does not start."""
    for line in Path("/proc/self/mounts").read_text().splitlines():
        source, target, kind, options, *_ = line.split()
        if target.startswith("/sys/fs/cgroup"):
            mount = ["mount", "--mkdir", "-t", kind, "-o", f"{options},rw", source, target]
            subprocess.run([*hosts.as_root(1), *mount], check=True)


def hide(hosts: Hosts, number: int, *programs_or_files: str | Path) -> None:
    """Make programs and libraries unusable on one host, until it restarts."""
    for path in {Path(shutil.which(each) or each).resolve() for each in programs_or_files}:
        subprocess.run([*hosts.as_root(number), "mount", "--bind", "/dev/null", path], check=True)


@functools.cache
def _registry_data() -> Path:
    """Build and push the images once for each process, and return the registry's storage."""
    parent = os.environ.get("TEST_SESSION_FILES")
    directory = Path(tempfile.mkdtemp(prefix="rk-images-", dir=parent))
    if parent is None:  # Benchmarks run without pytest.
        atexit.register(shutil.rmtree, directory)
    with docker_registry(directory) as registry:
        for name in server_images.IMAGES:
            layout = server_images.build(name, directory / "layout")
            registry.push(layout, *f"library/{name}".split(":"))
            shutil.rmtree(layout)
    return directory / "data"


def serve_images(hosts: Hosts) -> None:
    """Start the registry. It exits when the hosts are removed."""
    directory = hosts.shared / "registry"
    shutil.copytree(_registry_data(), directory / "data")
    ca = Authority.create("registry CA")
    pair = ca.issue("registry", names=[*EXTERNAL_NAMES, EXTERNAL])
    (directory / "tls.pem").write_bytes(pair.certificate + pair.key)
    for number in (SWITCH, *hosts.numbers):
        bundle = hosts.system(number) / TRUSTED
        trusted = bundle.read_bytes()
        bundle.unlink()  # A symbolic link would lead to the real host's file.
        bundle.write_bytes(trusted + b"\n" + ca.pair.certificate)
        bundle.chmod(0o644)
    tls = dict.fromkeys(("certificate", "key"), str(directory / "tls.pem"))
    config = {
        "version": "0.1",
        "log": {"level": "error"},
        "storage": {"filesystem": {"rootdirectory": str(directory / "data")}},
        "http": {"addr": f"{EXTERNAL}:443", "secret": "s", "tls": tls},
    }
    (directory / "config.yml").write_text(json.dumps(config))
    script = f"cd {directory}; setsid docker-registry serve config.yml >log 2>&1 &"
    subprocess.run([*hosts.as_root(SWITCH), "sh", "-c", script], check=True)
    probe = [*hosts.as_root(SWITCH), "ss", "-Hltn", "sport = 443"]
    eventually(lambda: subprocess.check_output(probe), "the registry listens")


if __name__ == "__main__":
    serve_images(Hosts.of(json.loads((clusters.home() / hosts_commands.FILE).read_text())))
