"""Upstream's node paths on hosts that several nodes share."""

from __future__ import annotations

from pathlib import Path

from cluster.kubelet.containers import log_links
from cluster.kubelet.host.node_paths import NodePaths

POD = {"metadata": {"name": "p", "namespace": "ns", "uid": "u"}}


def test_kubelet_paths_map_to_the_node_directory_and_others_to_the_host() -> None:
    paths = NodePaths("/data/n")
    for path, real in (
        ("/var/lib/kubelet", "/data/n"),
        ("/var/lib/kubelet/plugins/d/", "/data/n/plugins/d"),
        ("/var/log/pods", "/data/n/logs/pods"),
        ("/var/lib/kubelet-of-another", "/var/lib/kubelet-of-another"),
        ("/var/log", "/var/log"),
        ("/etc/", "/etc/"),
    ):
        assert paths.on_machine(path) == real


def test_drivers_in_pods_see_volumes_at_their_own_paths() -> None:
    paths = NodePaths("/data/n")
    assert paths.in_pods("/data/n/pods/u/volumes/v") == "/var/lib/kubelet/pods/u/volumes/v"
    assert paths.in_pods("") == ""


def test_the_host_log_directory_includes_the_container_logs() -> None:
    expected = {"pods": "/data/n/logs/pods", "containers": "/data/n/logs/containers"}
    assert NodePaths("/data/n").below("/var/log/") == expected
    assert NodePaths("/data/n").below("/var") == {}


def test_log_symlinks_are_removed_with_the_logs(tmp_path: Path) -> None:
    log = tmp_path / "logs/pods/ns_p_u/main/0.log"
    log.parent.mkdir(parents=True)
    log.write_text("line")
    log_links.add(str(tmp_path), POD, "main", "c1", str(log))
    link = tmp_path / "logs/containers/p_ns_main-c1.log"
    assert link.read_text() == "line"
    log_links.tidy(str(tmp_path), POD)
    assert link.exists()
    log.unlink()
    log_links.tidy(str(tmp_path), POD)
    assert not link.is_symlink()
