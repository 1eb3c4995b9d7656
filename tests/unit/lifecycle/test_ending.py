"""Stopping a multi-host cluster when one host may be unreachable."""

from __future__ import annotations

import threading
from pathlib import Path
from typing import Any

import pytest

from actors.hosts import ray as ray_host
from actors.placement import Machine
from actors.seams.hosts import Survey
from cluster import compose
from cluster.lifecycle import shutdown
from cluster.lifecycle.directory import clusters, host_records
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.progress import Progress

ONE, TWO = Machine("10.1.0.1", "a", "1", {}), Machine("10.1.0.2", "b", "2", {})


@pytest.fixture
def cleaned(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Record the addresses of the hosts that are asked to clean up. Only ONE is reachable."""
    told: list[str] = []

    def ask(machine: Machine, _function: str, *_arguments: Any) -> None:
        told.append(machine.address)

    monkeypatch.setattr(ray_host, "connect", lambda *_arguments: None)
    monkeypatch.setattr(ray_host, "disconnect", lambda: None)
    monkeypatch.setattr(ray_host, "end_namespace", lambda _cluster: None)
    monkeypatch.setattr(ray_host, "survey", lambda: Survey([ONE]))
    monkeypatch.setattr(ray_host, "ask", ask)
    return told


@pytest.fixture
def cluster() -> compose.ClusterSpec:
    made = clusters.create("one")
    host_records.remember(made.folder, compose.plan(made, [ONE, TWO]), [ONE, TWO], ONE)
    Path(made.path("ray-address")).write_text("10.1.0.1:6379")
    return made


def test_a_cluster_with_an_unreachable_host_keeps_its_directory(
    cluster: compose.ClusterSpec, cleaned: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Invariant: If `down` cannot remove something, it reports that and can be run again.

    Implemented in `shutdown.delete`.
    """
    with pytest.raises(LifecycleError, match="b cannot be reached: pods and keys") as refused:
        shutdown.delete(cluster, Progress())
    assert "--force" in refused.value.hint
    assert clusters.names() == ["one"]
    monkeypatch.setattr(ray_host, "survey", lambda: Survey([ONE, TWO]))
    shutdown.delete(cluster, Progress())
    assert cleaned == [TWO.address]
    assert clusters.names() == []


def test_force_removes_a_cluster_despite_an_unreachable_host(
    cluster: compose.ClusterSpec, cleaned: list[str]
) -> None:
    shutdown.delete(cluster, Progress(), force=True)
    assert cleaned == []
    assert clusters.names() == []


def test_a_reclaimed_host_is_skipped_with_a_warning(
    cluster: compose.ClusterSpec,
    cleaned: list[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(ray_host, "survey", lambda: Survey([ONE], reclaimed={TWO.pin}))
    messages: list[str] = []
    shutdown.delete(cluster, Progress(lambda event: messages.append(event.text)))
    assert (cleaned, clusters.names()) == ([], [])
    assert f"skipping {TWO.address}" in messages[0]


@pytest.mark.usefixtures("cleaned")
def test_hosts_are_cleaned_up_concurrently(monkeypatch: pytest.MonkeyPatch) -> None:
    hosts = [Machine(f"10.1.0.{number}", "", str(number), {}) for number in range(1, 7)]
    cluster = clusters.create("wide", nodes=len(hosts))
    host_records.remember(cluster.folder, compose.plan(cluster, hosts), hosts, hosts[0])
    Path(cluster.path("ray-address")).write_text("10.1.0.1:6379")
    all_asked = threading.Barrier(len(hosts) - 1, timeout=60)
    monkeypatch.setattr(ray_host, "survey", lambda: Survey(hosts))
    monkeypatch.setattr(ray_host, "ask", lambda *_arguments: all_asked.wait())
    shutdown.delete(cluster, Progress())
    assert clusters.names() == []
