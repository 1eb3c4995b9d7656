"""Upstream's node paths on hosts that several nodes share."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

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
    if not os.access("/var/log", os.W_OK):
        expected[".host"] = os.path.realpath("/var/log")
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


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a directory to which the node cannot write, and whose `closed` it cannot search."""
    directory = tmp_path / "host"
    (directory / "closed").mkdir(parents=True)
    (directory / "open").mkdir()
    denied = {str(directory): os.W_OK, f"{directory}/closed": os.W_OK | os.X_OK}
    monkeypatch.setattr(os, "access", lambda path, mode: not mode & denied.get(str(path), 0))
    return directory


def place(host: Path, name: str, node: str = "a", *, creates: bool = True) -> Path:
    return Path(
        NodePaths(str(host.with_name(node))).of_volume(f"{host}/{name}", creates=creates)[0]
    )


@pytest.mark.parametrize("name", ["open", "open/new/deeper", "closed", "closed/unknown"])
def test_paths_that_the_host_has_or_may_have_stay_the_hosts(host: Path, name: str) -> None:
    assert place(host, name) == host / name


def test_each_node_has_its_own_substitute_for_a_path_that_it_cannot_create(host: Path) -> None:
    assert place(host, "data").is_relative_to(host.with_name("a"))
    assert place(host, "data", "b").is_relative_to(host.with_name("b"))
    assert place(host, "data/inner") == place(host, "data") / "inner"
    (host / "link").symlink_to(".")
    assert place(host, "link/data") == place(host, "data")


def test_a_volume_that_must_exist_finds_only_an_existing_substitute(host: Path) -> None:
    assert place(host, "data", creates=False) == host / "data"
    place(host, "data").mkdir(parents=True)
    assert place(host, "data", creates=False) == place(host, "data")


def test_a_new_host_directory_replaces_only_a_substitute_without_files(host: Path) -> None:
    used = place(host, "used")
    for name in ("used", "unused"):
        place(host, f"{name}/inner").mkdir(parents=True)
        (host / name).mkdir()
    (used / "inner/file").touch()
    assert place(host, "used") == used
    assert place(host, "unused") == host / "unused"
