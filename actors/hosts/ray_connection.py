"""Connects a driver to a Ray cluster, and lists its hosts."""

from __future__ import annotations

import contextlib
import logging
import math
import signal
import threading
import warnings
from collections.abc import Mapping, Sequence
from typing import Any

import ray
from ray.exceptions import RayError

from actors.errors import HostUnavailable, JoinRefused
from actors.hosts import ray_cluster
from actors.placement import Machine
from actors.seams.hosts import Survey

SUPERVISOR = "supervisor"


def namespace(cluster: str) -> str:
    return f"raykube-{cluster}"


def connect(address: str, cluster: str, node_address: str | None = None) -> None:
    """Connect to the Ray cluster at `address` as a driver. `auto` selects the local Ray cluster."""
    terminated = signal.getsignal(signal.SIGTERM)
    logging.getLogger("ray._private.worker").addFilter(_is_relevant)
    try:
        ray_cluster.check(address)
        ray_cluster.mute_raylets()
        # Workers import from the driver's directory first. Ray's warnings address its own users.
        with contextlib.chdir("/"), warnings.catch_warnings(action="ignore"):
            ray.init(
                address=address,
                namespace=namespace(cluster),
                log_to_driver=False,
                configure_logging=False,
                logging_level=logging.ERROR,
                _node_ip_address=node_address,
            )
    except (ConnectionError, RuntimeError, RayError, ValueError) as error:
        if refusal := ray_cluster.refusal(address, error):
            raise JoinRefused(refusal) from error
        raise HostUnavailable(
            f"cannot join the Ray cluster at {address}: {summary(error)}\n"
            "  start one with `ray start --head`, or leave out --ray-address"
        ) from error
    if threading.current_thread() is threading.main_thread():
        signal.signal(signal.SIGTERM, terminated)  # Ray's handler would print a stack trace.


def _is_relevant(record: logging.LogRecord) -> bool:
    """Filter out Ray's warning that it could not install a SIGTERM handler.

    Commands connect to Ray from a thread in order to enforce a timeout, and do not need the
    handler.
    """
    return not str(record.msg).startswith("SIGTERM handler is not set")


def disconnect() -> None:
    ray.shutdown()


def machines() -> list[Machine]:
    """Return the live hosts of the connected Ray cluster."""
    return [_machine(node) for node in ray.nodes() if node["Alive"]]


def _machine(node: Mapping[str, Any]) -> Machine:
    labels = dict(node["Labels"])
    address, resources = node["NodeManagerAddress"], dict(node["Resources"])
    return Machine(address, labels.get("host", ""), node["NodeID"], resources, labels)


def survey() -> Survey:
    from ray.core.generated import common_pb2

    # A host that stops between the two calls must not appear as live and not draining.
    deadlines = _drain_deadlines()
    hosts = [(_machine(node), node) for node in ray.nodes()]
    live = [host for host, node in hosts if node["Alive"]]
    causes = vars(common_pb2)["NodeDeathInfo"]
    drained = causes.AUTOSCALER_DRAIN_PREEMPTED, causes.AUTOSCALER_DRAIN_IDLE
    reclaimed = {host.pin for host, node in hosts if host.is_spot or node["DeathReason"] in drained}
    # Older releases of Ray exit at once after SIGTERM, and lack this setting.
    notice_s = getattr(ray._private.ray_constants, "RAY_GRACEFUL_SHUTDOWN_DRAIN_TIMEOUT_S", 0)
    return Survey(live, deadlines, reclaimed - {host.pin for host in live}, float(notice_s))


def schedulable_machines() -> list[Machine]:
    """Return the live hosts on which Ray starts tasks and actors."""
    return survey().schedulable


def _drain_deadlines() -> dict[str, float]:
    deadlines_ms = ray._private.state.state.get_draining_nodes()
    return {node_id: at_ms / 1000 or math.inf for node_id, at_ms in deadlines_ms.items()}


def own_machine(found: Sequence[Machine]) -> Machine:
    """Return the host that this process runs on."""
    node_id = ray.get_runtime_context().get_node_id()
    return next(machine for machine in found if machine.node_id == node_id)


def find_supervisor(cluster: str) -> Any:
    """Return the handle of a cluster's supervisor, or None if Ray has no such actor."""
    try:
        return ray.get_actor(SUPERVISOR, namespace(cluster))
    except ValueError:
        return None


def is_running(cluster: str) -> bool:
    """Return whether a cluster of this name has a supervisor in the connected Ray cluster."""
    names: Sequence[dict[str, str]] = ray.util.list_named_actors(all_namespaces=True)
    return {"namespace": namespace(cluster), "name": SUPERVISOR} in names


def summary(error: Exception) -> str:
    lines = [line.strip() for line in str(error).splitlines() if line.strip()]
    return f"{type(error).__name__}: {lines[-1] if lines else ''}"
