"""The uplink outlives its cluster's components, so it must release the cluster's files."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
from pathlib import Path
from unittest import mock

import pytest

from cluster.rootless import uplink_server
from cluster.rootless.namespaces import Namespaces


def is_open(path: Path) -> bool:
    descriptors = Path("/proc/self/fd").iterdir()
    return any(os.path.realpath(each) == os.path.realpath(path) for each in descriptors)


def test_the_log_is_closed_while_the_cluster_is_stopped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """On NFS, an open log would keep `raykube down` from removing its directory."""
    monkeypatch.setattr(uplink_server, "Forwarder", mock.create_autospec(uplink_server.Forwarder))
    monkeypatch.setattr(uplink_server.Server, "_redirect", lambda *_: False)
    log = tmp_path / "logs/doorway.log"

    async def start_and_stop_twice() -> None:
        server = uplink_server.Server(Namespaces(os.getpid(), 0), [])
        for _ in range(2):
            await server._configure(log_file=str(log), ranges="")
            assert is_open(log)
            await server._close_ports()
            assert not is_open(log)

    root = logging.getLogger()
    with contextlib.ExitStack() as stack:
        stack.callback(root.setLevel, root.level)
        asyncio.run(start_and_stop_twice())
