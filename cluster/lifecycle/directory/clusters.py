"""The current user's clusters: their names, directories and address ranges on this host."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import socket
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

from actors import files, ports, replica, state_files
from cluster.compose import API_PORT, HOME, ClusterSpec, api_address, copies, ray_address
from cluster.compose.layout import LOCALHOST_API
from cluster.kubelet.network import used_ranges
from cluster.lifecycle import intents
from cluster.lifecycle.directory import spec_file, state
from cluster.lifecycle.errors import (
    AlreadyExists,
    InvalidRequest,
    LifecycleError,
    NoCluster,
    SpecLost,
)
from cluster.lifecycle.hosts import ranges
from cluster.lifecycle.progress import Progress
from cluster.rootless import namespaces

_LEFT_S = 5.0
"""How long the processes of a stopped cluster may take to exit."""
# A cluster uses 127.A and 127.(A+1). Ranges near 127.0 are left to other programs.
NETWORKS = range(16, 126, 2)
ADDRESSES = "RAYKUBE_ADDRESSES"
"""Environment variable that passes the host's free network and port to a command that runs inside
namespaces (see `rootless`).
"""
FREE_A_NETWORK = "stopped clusters keep theirs; `raykube down` deletes a cluster with its data"
_SUBDIRECTORIES = ("logs", "pki", "store", "nodes")
_OWN_FILES = ("store-members", "ray-address", f".{copies.SPEC}.spare")
_DEFAULT_HOME, _CREATED = ".raykube", ".created-by-raykube"
NAME = re.compile(r"[a-z0-9]([-a-z0-9]{0,30}[a-z0-9])?")


def home() -> Path:
    """Return `$RAYKUBE_HOME`, or `~/.raykube` by default."""
    return Path(os.environ.get("RAYKUBE_HOME") or Path.home() / _DEFAULT_HOME)


def folder(name: str) -> Path:
    return home() / name


def names() -> list[str]:
    """Return the names of the clusters whose primary directory is on this host."""
    directories = sorted(home().glob("*"))
    return [d.name for d in directories if copies.is_primary(str(d)) or spec_file.is_missing(d)]


def replicated_names() -> list[str]:
    """Return the clusters of which this host has only a replica."""
    found = {path.name for path in home().glob("*") if copies.has_replica(str(path))}
    return sorted(found - set(names()))


def create(
    name: str,
    api_port: int | None = None,
    *,
    on_created: Callable[[str], object] = str,
    **counts: Any,
) -> ClusterSpec:
    """Reserve a name and two /16 ranges of 127.0.0.0/8, and create the cluster directory.

    If pods have their own networks, the same two ranges of 10.0.0.0/8 are also reserved.
    `on_created` gets the directory before other commands can see the cluster.
    """
    if not NAME.fullmatch(name):
        raise InvalidRequest(
            f"{name!r} is not a valid name: lower-case letters, digits and dashes, at most 32",
        )
    with _locked():
        if name in names() or not all(map(_is_leftover, folder(name).glob("*"))):
            raise exists_error(name)
        below_10 = counts.get("pod_networks", False) and not counts.get("cluster_cidr")
        network, port = free_addresses(below_10=below_10)
        cluster = ClusterSpec(name, str(folder(name)), network, api_port=api_port or port, **counts)
        if api_port:
            cluster = replace(cluster, ports={LOCALHOST_API: api_port})
        if cluster.cluster_cidr:
            ranges.check_free(cluster, used_ranges.of_host())
        shutil.rmtree(folder(name), ignore_errors=True)
        state_files.make_directory(folder(name))
        on_created(cluster.folder)
        make_subdirectories(cluster)
        save(cluster)
    return cluster


def make_subdirectories(cluster: ClusterSpec) -> None:
    for name in _SUBDIRECTORIES:
        Path(cluster.path(name)).mkdir(mode=0o700, exist_ok=True)


def _is_leftover(path: Path) -> bool:
    """Return whether a crash at the start of `create` or the end of `forget` may leave a path."""
    is_empty = path.name in _SUBDIRECTORIES and path.is_dir() and not any(path.iterdir())
    return is_empty or intents.is_own_file(path) or path.name.startswith(f".{copies.SPEC}.")


def exists_error(name: str) -> LifecycleError:
    hint = (
        f"`raykube nodes add --name {name}` adds a node. To change other options and keep the "
        f"data: `raykube stop --name {name}`, then this command again"
    )
    return AlreadyExists(f"a cluster named {name} exists already", hint=hint)


def save(cluster: ClusterSpec) -> ClusterSpec:
    """Write the cluster spec to the cluster directory."""
    spec_file.write(cluster)
    return cluster


def forget(name: str) -> None:
    """Remove the cluster directory, and the home directory if it is then empty."""
    namespaces.remove_container_files(str(folder(name)))
    # The spec and the intents go last, so that an interrupted deletion can be repeated.
    for path in folder(name).iterdir():
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        elif path.name != copies.SPEC and not intents.is_own_file(path):
            path.unlink(missing_ok=True)
    (folder(name) / copies.SPEC).unlink(missing_ok=True)
    shutil.rmtree(folder(name))
    remove_home_if_unused(home())


def create_home() -> None:
    """Create the directory of all clusters if it is missing. Raises OSError."""
    if not home().is_dir():
        home().mkdir(mode=0o700, parents=True, exist_ok=True)
        if home().name != _DEFAULT_HOME:
            (home() / _CREATED).touch()


def remove_home_if_unused(directory: Path) -> None:
    """Remove the directory of all clusters if it is empty, unless the user has created it."""
    with contextlib.suppress(OSError):  # It contains other clusters or does not exist.
        if directory.name == _DEFAULT_HOME or os.listdir(directory) == [_CREATED]:
            (directory / _CREATED).unlink(missing_ok=True)
            directory.rmdir()


def load(name: str) -> ClusterSpec:
    """Read a cluster's spec. Raises LifecycleError if there is no such cluster."""
    try:
        return spec_file.read(folder(name))
    except FileNotFoundError:
        known = ", ".join(names())
        none = "`raykube up` creates one; `--ray-address auto` searches the local Ray cluster"
        hint = f"existing clusters: {known}" if known else none
        raise NoCluster(f"no cluster named {name} in {home()}", hint=hint) from None


def load_to_end(selected: Iterable[str], progress: Progress) -> Iterator[ClusterSpec]:
    """Yield the clusters to stop or delete, and then raise the error of the first unknown one."""
    errors: list[LifecycleError] = []
    for name in selected:
        try:
            yield load(name)
        except SpecLost as error:
            # Another program's directory may have an unreadable file named cluster.json too.
            if any(state_files.has_record(folder(name) / each) for each in _OWN_FILES):
                progress.warn(str(error))
                yield _substitute_spec(name)
            else:
                errors.append(error)
        except LifecycleError as error:
            errors.append(error)
    if errors:
        raise errors[0]


def _substitute_spec(name: str) -> ClusterSpec:
    """Return a spec that makes a stop look for everything that the cluster may have started."""
    recorded = state.recorded_ray_address(str(folder(name)))
    network = next((each for each in NETWORKS if ray_address(each) == recorded), NETWORKS[0])
    return ClusterSpec(name, str(folder(name)), network, share_resources=True, in_namespaces=True)


def load_copy(name: str) -> ClusterSpec:
    """Load a cluster's spec for read-only use. The spec's `folder` may point to a local replica."""
    directory = Path(copies.best(str(folder(name))))
    return load(name) if directory == folder(name) else spec_file.read(directory)


def directory_here(name: str) -> Path:
    """Return a cluster's directory on this host.

    Raises LifecycleError if the cluster has none here.
    """
    if not (folder(name) / HOME).exists():
        load(name)
    return folder(name)


@contextlib.contextmanager
def _locked() -> Iterator[None]:
    try:
        create_home()
    except OSError as error:
        hint = "set RAYKUBE_HOME to a writable directory"
        raise LifecycleError(f"{home()}: {error.strerror}", hint=hint) from None
    with files.locked(home()):
        yield


def free_addresses(*, below_10: bool) -> tuple[int, int]:
    """Return an unused network number and API server port for a new cluster. Raises
    LifecycleError.

    The network number selects the cluster's address ranges. With `below_10`, ranges in 10.0.0.0/8
    that the host does not use are preferred. Both values stay reserved until `release`.
    """
    if given := os.environ.get(ADDRESSES):
        network, port = map(int, given.split())
        return network, port
    network = _free_network(below_10=below_10)
    candidates = range(API_PORT, 1 << 16, 10_000)
    return network, next(
        (p for p in candidates if ports.is_free(api_address(network), p)), API_PORT
    )


def networks_of(directories: Iterable[Path]) -> set[int]:
    """Return the networks that these cluster directories reserve, whatever their format.

    A damaged file reserves nothing. `check_addresses` detects a conflict that results from this.
    """
    networks = set()
    for directory in directories:
        for name in (copies.SPEC, HOME, f"{replica.DIRECTORY}/{copies.SPEC}"):
            with contextlib.suppress(OSError):
                networks.add(
                    state_files.salvage_record(directory / name, lambda r: int(r["network"]))
                )
    return set(filter(None, networks))


def _free_network(*, below_10: bool) -> int:
    taken = networks_of(home().glob("*"))
    for network in ranges.by_preference(NETWORKS, used_ranges.of_host() if below_10 else []):
        if network not in taken and _reserve(network):
            if not _in_use(network):
                return network
            release(network)
    hint = FREE_A_NETWORK
    raise LifecycleError("this host has no free address range for another cluster", hint=hint)


def reserve(cluster: ClusterSpec) -> None:
    """Reserve the address ranges of a cluster that is about to restart. Raises LifecycleError."""
    if not _reserve(cluster.network):
        raise AlreadyExists(
            f"another command is starting a cluster at the addresses of {cluster.name}",
            hint="see `raykube list`",
        )


def check_addresses(cluster: ClusterSpec) -> None:
    """Raise LifecycleError if another process listens on a stopped cluster's addresses."""
    deadline_s = time.monotonic() + _LEFT_S
    while _in_use(cluster.network):
        if time.monotonic() < deadline_s:
            time.sleep(0.1)
            continue
        raise AlreadyExists(
            f"the addresses of {cluster.name}, 127.{cluster.network}.0.0/16, are in use",
            hint="another user's cluster may be using them; stop it first",
        )


_reservations: dict[int, socket.socket] = {}
"""Held until the start is over. By then the cluster is listening or has failed."""


def _reserve(network: int) -> bool:
    """Try to reserve a network number, so that no concurrent `raykube up` on this host uses it.

    Returns whether the reservation succeeded. Ray would not detect the conflict, because two Ray
    heads can share one port.
    """
    reservation = socket.socket(socket.AF_UNIX)
    try:
        reservation.bind(f"\0raykube-network-{network}")
    except OSError:
        reservation.close()
        return False
    _reservations[network] = reservation
    return True


def release(network: int) -> None:
    if (reservation := _reservations.pop(network, None)) is not None:
        reservation.close()


def _in_use(network: int) -> bool:
    """Return whether any process listens on the Ray head address of this network."""
    host, _, port = ray_address(network).rpartition(":")
    return not ports.is_free(host, int(port))
