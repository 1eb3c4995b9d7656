"""A container finds its limits in /sys/fs/cgroup, with and without a cgroup of its own."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from cluster.engine.bundles import cgroup_placement
from cluster.engine.bundles.oci_config import Placement
from cluster.engine.cgroups import views
from cluster.engine.cgroups.detection import OwnCgroups
from cluster.engine.cgroups.tree import Tree
from cluster.engine.interface.containers import ContainerSpec


@pytest.mark.parametrize(("privileged", "has_namespace"), [(False, True), (True, False)])
def test_cgroup_v2_gives_unprivileged_containers_a_namespace(
    privileged: bool, has_namespace: bool
) -> None:
    spec = ContainerSpec("u", "main", 0, "c", ["true"], {}, "log", privileged=privileged)
    tree = Tree(2, {"memory": "/sys/fs/cgroup/node"})
    placement = Placement(
        isolation="root", rootfs="/root", namespaces={"mount": "", "network": "/net"}
    )
    placement = cgroup_placement.with_cgroups(placement, "/bundle", spec, tree, "pod/c")
    assert ("cgroup" in placement.namespaces) == has_namespace
    own = {"/sys/fs/cgroup": "/sys/fs/cgroup/node/pod/c"}
    assert placement.cgroup_mounts == (own if has_namespace else {})


def test_generated_files_cover_the_inherited_ones_if_those_exist(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    top = str(tmp_path)
    monkeypatch.setattr(views, "TOP", top)
    (tmp_path / "session").mkdir()
    own = OwnCgroups(2, {top: f"{top}/session"})
    assert views.with_generated_files("/bundle", own) == {top: "/bundle/cgroup"}

    for name in ("memory.max", "memory.current", "memory.stat"):
        (tmp_path / "session" / name).touch()
    view = views.with_generated_files("/bundle", own)
    assert view[top] == f"{top}/session"
    assert view[f"{top}/memory.max"] == "/bundle/cgroup/memory.max"


def test_without_namespaces_the_limit_is_also_at_the_hosts_path() -> None:
    own = OwnCgroups(2, {"/sys/fs/cgroup": "/sys/fs/cgroup/session"})
    view = views.generated_at_host_paths("/bundle", own)
    assert view["/sys/fs/cgroup/session/memory.max"] == view["/sys/fs/cgroup/memory.max"]


def test_a_mounted_file_shows_a_new_limit(tmp_path: Path) -> None:
    views.write_memory(str(tmp_path), 1 << 30, 0)
    with open(tmp_path / "cgroup/memory.max") as mounted:
        views.write_memory(str(tmp_path), 4096, 100)
        assert mounted.read() == "4096\n"
    assert (tmp_path / "cgroup/memory.current").read_text() == "100\n"


def test_a_reader_never_sees_digits_of_the_old_value(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    views.write_memory(str(tmp_path), 0, 123456)
    usages = set()
    pwrite = os.pwrite

    def write_and_read(descriptor: int, data: bytes, offset: int) -> None:
        pwrite(descriptor, data, offset)
        usages.add(int((tmp_path / "cgroup/memory.current").read_text()))

    monkeypatch.setattr(os, "pwrite", write_and_read)
    views.write_memory(str(tmp_path), 0, 99)
    assert usages == {123456, 99}
