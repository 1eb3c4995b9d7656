"""Re-executes a non-root user's commands inside the namespaces of the target cluster."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import urlsplit

from cluster.cli.directory import clusters, kubeconfig, state
from cluster.cli.errors import NOT_READY, CommandError
from cluster.kubelet.cgroups import detection
from cluster.kubelet.network import node_network
from cluster.rootless import namespaces, outbound
from cluster.rootless.namespaces import INSIDE, Namespaces

_SAME_COMMAND = [sys.executable, "-P", "-m", "cluster.cli"]
_FORWARDER = [sys.executable, "-P", "-m", "cluster.cli.rootless.port_forwarder"]
_FORWARDER_S = 60.0


def is_for_this_user() -> bool:
    """Return whether the command runs as a non-root user, outside a cluster's namespaces."""
    return os.geteuid() != 0 and INSIDE not in os.environ


def enter(name: str) -> None:
    """Re-execute this command in the cluster's namespaces. Returns only if there are none."""
    if not is_for_this_user():
        return
    if (found := namespaces.recorded(clusters.folder(name))) is not None:
        command = found.command([*_SAME_COMMAND, *sys.argv[1:]])
        os.execvpe(command[0], command, found.environment())


def begin(name: str, addresses: tuple[int, int], made: Namespaces) -> int:
    """Run this command in new namespaces, connect them to the host and return its exit code."""
    missing, ways = _without_programs(), []
    try:
        ways.append(outbound.start(made.pid, node_network.host_mtu()))
    except OSError as error:
        missing.append(f"pods reach nothing beyond the cluster: {error}")
    environment = {**made.environment(), clusters.ADDRESSES: "{} {}".format(*addresses)}
    command = made.command([*_SAME_COMMAND, *sys.argv[1:]])
    code = subprocess.run(command, env=environment, check=False).returncode
    if not clusters.folder(name).exists():
        for way in ways:
            way.kill()
    else:
        _start_forwarder(clusters.folder(name), [way.pid for way in ways])
        if not any(detection.recorded(str(node)) for node in clusters.folder(name).glob("nodes/*")):
            missing.append(
                "resource limits need a cgroup: use `systemd-run --user --scope raykube up`"
            )
        for text in filter(None, missing):
            print(f"  {text}", file=sys.stderr)
    return code


def _without_programs() -> list[str]:
    if shutil.which("newuidmap"):
        return []
    return ["containers cannot run as other users (runAsUser): install uidmap"]


def _start_forwarder(folder: Path, dependents: Sequence[int]) -> None:
    """Start the port forwarder and wait until the API server is reachable from the host.

    `dependents` are the IDs of processes to stop when the forwarder exits. Raises CommandError.
    """
    subprocess.Popen(
        [*_FORWARDER, str(folder), *map(str, dependents)],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        cwd="/",
        start_new_session=True,
    )
    at = urlsplit(kubeconfig.server_of(folder / "kubeconfig"))
    deadline_s = time.monotonic() + _FORWARDER_S
    while not state.accepts(at.netloc):
        if time.monotonic() > deadline_s:
            text = f"this host cannot reach the cluster's API server at {at.netloc}"
            raise CommandError(text, hint="raykube logs doorway", code=NOT_READY)
        time.sleep(0.1)
