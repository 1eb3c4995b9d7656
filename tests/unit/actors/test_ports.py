"""Port reservation among several clusters on one host."""

from __future__ import annotations

import socket
from pathlib import Path

from actors import ports


def free_port() -> int:
    """Return a free port whose neighbours at steps of ten are likely to be free too."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        found: int = probe.getsockname()[1]
        return found if found < 60_000 else found - 10_000


def test_each_cluster_gets_ports_of_its_own_and_keeps_them_while_it_is_stopped(tmp_path: Path):
    """Invariant: Clusters on the same host never share a port, even while one of them is stopped.

    Implemented in `ports.reserve`.
    """
    usual = {"store-0:2379": free_port()}
    first = ports.reserve(str(tmp_path / "a"), "127.0.0.1", usual)
    second = ports.reserve(str(tmp_path / "b"), "127.0.0.1", usual)
    assert first["store-0:2379"] < second["store-0:2379"]
    assert ports.reserve(str(tmp_path / "b"), "127.0.0.1", usual) == second
    assert ports.reserve(str(tmp_path / "c"), "127.0.0.2", usual) == first  # another machine


def test_a_port_in_use_by_another_program_is_skipped(tmp_path: Path):
    with socket.create_server(("127.0.0.1", 0)) as other:
        taken = other.getsockname()[1]
        (found,) = ports.reserve(str(tmp_path / "a"), "127.0.0.1", {"a:1": taken}).values()
    assert found > taken
