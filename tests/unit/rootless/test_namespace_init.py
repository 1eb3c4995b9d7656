"""The settings of a new set of namespaces."""

from __future__ import annotations

import os
import signal
import subprocess

import pytest

from cluster.rootless import namespaces


@pytest.mark.needs("mounts", "nftables-proxy")
def test_half_closed_connections_are_tracked_for_an_hour() -> None:
    setting = "/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_close_wait"
    created = namespaces.make()
    try:
        assert subprocess.check_output([*created.enter, "cat", setting]) == b"3600\n"
    finally:
        os.kill(created.pid, signal.SIGKILL)
