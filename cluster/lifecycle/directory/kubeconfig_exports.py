"""Records which of the user's kubeconfig files have a cluster's entries, and keeps them current.

Once a cluster exists, a file that cannot be edited causes only a warning, so that it never prevents
a start, a repair or a deletion.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from actors import state_files, user_files
from cluster.compose import ClusterSpec
from cluster.lifecycle.directory import kubeconfig, user_kubeconfig
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.progress import Progress
from cluster.machinery.meta import Object

_MAIN = "kubeconfig-path"
"""Names the file into which every start merges the context."""
_ALL = "kubeconfig-exports"
"""Lists every file on this host that was given the context, one per line."""


def export(cluster: ClusterSpec, path: Path, progress: Progress, *, select: bool = True) -> None:
    """Merge the cluster's context into a file. Raises LifecycleError."""
    recorded = _paths(cluster)
    _record(cluster, [*recorded, path.absolute()])  # First, in case this process is killed.
    try:
        warnings = user_kubeconfig.merge(path, _own(cluster), cluster.folder, select=select)
    except LifecycleError:
        _record(cluster, recorded)
        raise
    for warning in warnings:
        progress.warn(warning)


def export_at_start(cluster: ClusterSpec, requested: str, progress: Progress) -> Path:
    """Select the context in the requested, former or default file. Return a file that has it."""
    path = Path(requested) if requested else _main_path(cluster)
    if not _paths(cluster):  # For a new cluster, a failure is an error.
        export(cluster, path, progress)
    _record(cluster, _paths(cluster))  # Earlier releases recorded only the main file.
    state_files.write_durable(Path(cluster.path(_MAIN)), bytes(path))
    is_exported = refresh(cluster, progress, select=True)
    return path if is_exported and path.is_file() else Path(cluster.path("kubeconfig"))


def refresh(cluster: ClusterSpec, progress: Progress, *, select: bool = False) -> bool:
    """Update the address and credentials in all files. Return whether the main file has them."""
    main = _main_path(cluster)
    for path in _paths(cluster):
        if path != main:
            with _warning_on_failure(cluster, path, progress):
                user_kubeconfig.update(path, _own(cluster), "cluster", "user")
    with _warning_on_failure(cluster, main, progress):
        export(cluster, main, progress, select=select)
        return True
    return False


def renew_credentials(cluster: ClusterSpec, progress: Progress) -> None:
    for path in _paths(cluster):
        with _warning_on_failure(cluster, path, progress):
            user_kubeconfig.update(path, _own(cluster), "user")


def remove(cluster: ClusterSpec, progress: Progress) -> None:
    ca_file = Path(cluster.path("pki", "ca.crt"))
    ca = ca_file.read_bytes() if ca_file.exists() else b""
    for path in _paths(cluster):
        try:
            user_kubeconfig.remove(path, cluster.name, cluster.folder, ca)
        except LifecycleError as error:
            name = kubeconfig.context_name(cluster.name)
            progress.warn(f"{error}: delete the entries named {name} from that file yourself")


def _own(cluster: ClusterSpec) -> Object:
    return kubeconfig.read(Path(cluster.path("kubeconfig")))


def _main_path(cluster: ClusterSpec) -> Path:
    return next(iter(_paths(cluster)), user_kubeconfig.default_path())


def _paths(cluster: ClusterSpec) -> list[Path]:
    return [*dict.fromkeys(_read(cluster, _MAIN) + _read(cluster, _ALL))]


def _read(cluster: ClusterSpec, record: str) -> list[Path]:
    text = state_files.read_disposable(cluster.path(record), os.fsdecode) or ""
    lines = text.splitlines()
    return [*map(Path, lines)] if all(map(str.isprintable, lines)) else []


def _record(cluster: ClusterSpec, paths: list[Path]) -> None:
    # The record must stay readable after `sudo raykube export kubeconfig` for a user's cluster.
    user_files.write(Path(cluster.path(_ALL)), b"\n".join(map(bytes, dict.fromkeys(paths))))


@contextlib.contextmanager
def _warning_on_failure(cluster: ClusterSpec, path: Path, progress: Progress) -> Iterator[None]:
    try:
        yield
    except LifecycleError as error:
        command = f"raykube export kubeconfig --name {cluster.name} --kubeconfig {path}"
        progress.warn(f"failed to update your kubeconfig ({error}): fix that, and run `{command}`")
