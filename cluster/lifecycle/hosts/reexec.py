"""Re-executes a non-root user's commands inside the namespaces of the target cluster."""

from __future__ import annotations

import contextlib
import os
import sys
import time
from pathlib import Path
from urllib.parse import urlsplit

from actors.hosts import ray_head
from cluster.compose import ClusterSpec, api_address, store_access
from cluster.compose.layout import endpoint_address
from cluster.compose.node_options import LOCALHOST
from cluster.lifecycle.directory import clusters, kubeconfig
from cluster.lifecycle.errors import LifecycleError, NotReady
from cluster.rootless import namespaces
from cluster.rootless.namespaces import INSIDE, Namespaces
from cluster.rootless.uplink import Uplink

_UPLINK_START_S = 60.0


class NamespacesRequired(Exception):
    """The operation must run in these new namespaces. Its program passes this to `begin`."""

    def __init__(self, name: str, addresses: tuple[int, int], created: Namespaces) -> None:
        super().__init__(f"cluster {name} must be started in its own namespaces")
        self.name, self.addresses, self.created = name, addresses, created


def _same_command(program: str) -> list[str]:
    return [sys.executable, "-P", "-m", program, *sys.argv[1:]]


def is_for_this_user() -> bool:
    """Return whether the command runs as a non-root user, outside a cluster's namespaces."""
    return os.geteuid() != 0 and INSIDE not in os.environ


def enter(name: str, program: str) -> None:
    """Re-execute this command in the cluster's namespaces. Returns only if there are none."""
    if not is_for_this_user():
        return
    directory = clusters.folder(name)
    if os.path.isdir(directory) and namespaces.read(directory) is None:
        with contextlib.suppress(OSError):  # The head has inherited a copy of a lost record.
            namespaces.record(str(directory), ray_head.running_environment(str(directory)))
    if (found := namespaces.recorded(directory)) is not None:
        if found.secret and not Uplink(found).is_running():
            # A command that repairs or removes the cluster must still run if this fails.
            with contextlib.suppress(OSError, LifecycleError):
                Uplink(found).start()
                connect_to_host(clusters.load(name))
        sys.exit(found.run(_same_command(program), found.environment()))


def begin(required: NamespacesRequired, program: str) -> int:
    """Run this command in new namespaces, and return its exit code."""
    name, addresses, made = required.name, required.addresses, required.created
    uplink = Uplink(made)
    uplink.start()
    environment = {**made.environment(), clusters.ADDRESSES: "{} {}".format(*addresses)}
    code = made.run(_same_command(program), environment)
    if namespaces.recorded(clusters.folder(name)) != made:
        uplink.stop()
    return code


def _etcd_gateways(cluster: ClusterSpec) -> list[tuple[str, int]]:
    return [
        (member.client.rpartition(":")[0], store_access.group_of(name).etcd_port)
        for name, member in store_access.all_places(cluster.folder).items()
    ]


def connect_to_host(cluster: ClusterSpec) -> None:
    """Forward the host's ports into a cluster's namespaces, if it has any. Raises NotReady."""
    own = namespaces.read(Path(cluster.folder))
    if not cluster.in_namespaces or own is None or not own.secret:
        return
    uplink, deadline_s = Uplink(own), time.monotonic() + _UPLINK_START_S
    while not uplink.is_running() and time.monotonic() < deadline_s:
        time.sleep(0.05)
    server = urlsplit(kubeconfig.server_of(Path(cluster.path("kubeconfig"))))
    addresses = [(server.hostname, server.port), (api_address(cluster.network), cluster.api_port)]
    if cluster.api_servers > 1:
        addresses.append((endpoint_address(cluster.network), cluster.api_port))
    addresses += [(LOCALHOST, cluster.local_registry)] if cluster.local_registry else []
    addresses += _etcd_gateways(cluster) if cluster.etcd else []
    try:
        uplink.request(
            "configure",
            log_file=cluster.path("logs", "doorway.log"),
            ranges=cluster.inside,
            kubeconfig=cluster.path("kubeconfig"),
            same_addresses=addresses,
            published_ports=cluster.published_ports,
            reserved_address=cluster.ray_address,
        )
    except OSError as error:
        text = f"this host cannot reach the cluster's API server at {server.netloc}: {error}"
        raise NotReady(text, hint="raykube logs doorway") from None


def disconnect_from_host(cluster: ClusterSpec) -> None:
    """Free the host's ports at once, because the uplink outlives the cluster's components."""
    if cluster.in_namespaces and (own := namespaces.read(Path(cluster.folder))):
        with contextlib.suppress(OSError):  # The uplink has exited, or is of an earlier release.
            Uplink(own).request("close_ports")
