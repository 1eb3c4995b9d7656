"""A fault that exhausts the node's process IDs, so that no pod can start a process or thread."""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
import sys

from actors.errors import ActorError
from actors.injection import Injection, Undo
from cluster.engine.cgroups.limits import UNLIMITED, Limits
from cluster.engine.cgroups.tree import Tree
from cluster.kubelet.cgroups.pods import ROOT
from cluster.kubelet.node import Node

_TEST_GROUP = f"{ROOT}/fork-test"
_REFUSED = 11
_TEST_TIMEOUT_S = 15.0
_TEST = f"""
import os, sys
for path in sys.argv[1:]:
    os.write(os.open(path, os.O_WRONLY), b"0")
try:
    if os.fork():
        os.wait()
except BlockingIOError:
    sys.exit({_REFUSED})
"""


class PidExhaustion:
    """Lowers the PID limit of the node's pods.

    If the kubelet is killed during the fault, the next kubelet resets the limit when it sets up its
    cgroups.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._active = 0
        self._testing = asyncio.Lock()

    def check(self, _injection: Injection) -> None:
        self._tree()

    async def begin(self, injection: Injection) -> Undo:
        tree = self._tree()
        usage = tree.usage(ROOT)
        tree.limit(ROOT, Limits(pids=usage.processes if usage is not None else 0))
        self._active += 1
        try:
            async with self._testing:
                refused = await asyncio.to_thread(_is_fork_refused, tree)
        except BaseException:
            self._undo()
            raise
        injection.observed["test forks refused"] += refused
        return self._undo

    def stop(self) -> None:
        while self._active:
            self._undo()

    def _undo(self) -> None:
        if self._active == 1:
            self._tree().limit(ROOT, Limits(pids=UNLIMITED))
        self._active = max(0, self._active - 1)

    def _tree(self) -> Tree:
        if self._node.groups is None:
            raise ActorError(
                f"node {self._node.name} has no cgroups to limit processes with; run the cluster "
                "as root, or in a delegated cgroup v2 (see `raykube docs without-root`)"
            )
        return self._node.groups.tree


def _is_fork_refused(tree: Tree) -> bool:
    """Return whether fork fails in a test cgroup that is subject to the same PID limit as the
    pods.
    """
    command = [sys.executable, "-I", "-S", "-c", _TEST, *tree.members_files(_TEST_GROUP)]
    try:
        tree.create(_TEST_GROUP)
        return subprocess.call(command, timeout=_TEST_TIMEOUT_S) == _REFUSED
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ActorError(f"failed to test the limit of processes: {error}") from error
    finally:
        with contextlib.suppress(OSError):
            tree.remove(_TEST_GROUP)
