"""The kubeconfig of a single-host cluster names 127.0.0.1, which the usual NO_PROXY covers."""

from __future__ import annotations

import socket
from urllib.parse import urlsplit

from actors.placement import Machine
from cluster import compose
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.hosts import localhost_port
from cluster.lifecycle.progress import Progress

OWN = [Machine("127.16.0.1", "local", "0", {})]


def started(cluster: compose.ClusterSpec) -> tuple[compose.ClusterSpec, int | None]:
    cluster = localhost_port.assign(cluster, OWN, Progress())
    url = urlsplit(compose.plan(cluster, OWN).url(cluster))
    assert url.hostname == "127.0.0.1"
    return cluster, url.port


def test_clusters_get_different_ports_before_either_listens():
    assert started(clusters.create("one"))[1] != started(clusters.create("two"))[1]


def test_a_port_changes_only_if_another_program_has_taken_it():
    with socket.create_server(("127.0.0.1", 0)) as other:
        requested = other.getsockname()[1]
        cluster = clusters.create("one", api_port=requested)
        moved, port = started(cluster)
    assert port != requested
    assert started(moved)[1] == port
    assert started(cluster)[1] == requested
