"""cgroups: limit values, v1 and v2 files in plain directories, and real cgroups."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from patience import seconds

from actors import state_files
from capabilities import fixture_needs
from cluster.engine.cgroups import allowance, detection
from cluster.engine.cgroups.limits import (
    UNLIMITED,
    Limits,
    quota_us,
    shares,
    v1_settings,
    v2_settings,
    weight,
)
from cluster.engine.cgroups.limits import container_limits as limits_of_resources
from cluster.engine.cgroups.tree import Tree
from cluster.engine.interface.containers import Resources
from cluster.kubelet.allocation.resources import Swap, of_container
from cluster.kubelet.cgroups import resources
from cluster.kubelet.cgroups.pods import PodGroups
from cluster.kubelet.runtimes import reap

MIB = 1 << 20
V2 = "/sys/fs/cgroup"


def pod(*containers: dict[str, Any], uid: str = "u1", **spec: Any) -> dict[str, Any]:
    named = [{"name": f"c{at}", "resources": each} for at, each in enumerate(containers)]
    return {"metadata": {"uid": uid}, "spec": {"containers": named} | spec}


def container_limits(of: dict[str, Any]) -> Limits:
    wanted = of_container(of, of["spec"]["containers"][0], {"memory": "4Gi"})
    return limits_of_resources(wanted)


def test_shares_quota_and_weight_are_upstreams() -> None:
    assert [shares(n) for n in (0, 1, 100, 1000, 10**9)] == [2, 2, 102, 1024, 262_144]
    assert [quota_us(n) for n in (0, 1, 500, 2000)] == [UNLIMITED, 1000, 50_000, 200_000]
    assert [weight(n) for n in (2, 1024, 262_144)] == [1, 39, 10_000]


@pytest.mark.parametrize(
    "files",
    [
        {
            "memory.max": 64 * MIB,
            "memory.current": 50 * MIB,
            "memory.stat": f"anon 1\ninactive_file {10 * MIB}",
            "cpu.max": "150000 100000",
        },
        {
            "memory/memory.limit_in_bytes": 64 * MIB,
            "memory/memory.usage_in_bytes": 50 * MIB,
            "memory/memory.stat": f"inactive_file 1\ntotal_inactive_file {10 * MIB}",
            "cpu/cpu.cfs_quota_us": 150000,
            "cpu/cpu.cfs_period_us": 100000,
        },
    ],
)
def test_a_node_in_a_container_has_the_limits_of_that_container(tmp_path: Path, files: Any) -> None:
    mount = str(tmp_path)
    assert (allowance.memory(mount), allowance.cpu_milli(mount)) == (None, None)
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    assert allowance.memory(mount) == allowance.Memory(64 * MIB, 24 * MIB)
    assert allowance.cpu_milli(mount) == 1500


def test_a_node_without_a_cgroup_namespace_has_the_lowest_limits_above_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "pod/container/processes").mkdir(parents=True)
    files = {
        "own": "0::/pod/container/processes",
        "pod/cpu.max": "50000 100000",
        "pod/memory.max": 100 * MIB,
        "pod/memory.current": 90 * MIB,
        "pod/container/cpu.max": "max 100000",
        "pod/container/memory.max": 64 * MIB,
    }
    for name, text in files.items():
        (tmp_path / name).write_text(f"{text}\n")
    paths = str(tmp_path), str(tmp_path / "own")
    assert allowance.memory(*paths) is None  # Without delegation, pods go to the top.
    monkeypatch.setattr(detection, "is_delegated", lambda path: path.endswith("container"))
    assert allowance.memory(*paths) == allowance.Memory(64 * MIB, 10 * MIB)
    assert allowance.cpu_milli(*paths) == 500


def test_without_a_limit_a_node_has_the_capacity_of_the_host(tmp_path: Path) -> None:
    (tmp_path / "memory").mkdir()
    (tmp_path / "memory/memory.limit_in_bytes").write_text("9223372036854771712\n")
    (tmp_path / "cpu.max").write_text("max 100000\n")
    assert allowance.memory(str(tmp_path)) is None
    assert allowance.cpu_milli(str(tmp_path)) is None


def test_burstable_containers_have_a_share_of_the_swap_where_the_node_allows_it() -> None:
    node, half = Swap(1000 * MIB, 100 * MIB), {"requests": {"memory": "500Mi"}}

    def share(given: Any, **spec: Any) -> int:
        container = {"name": "c", "resources": given}
        made = {"spec": {"containers": [container], **spec}}
        return of_container(made, container, {}, node).swap_bytes

    assert share(half) == share(half | {"limits": {"memory": "1Gi"}}) == 50 * MIB
    assert share(half, priority=2_000_000_000) == 0
    assert share({"requests": {"cpu": "1"}}) == 0
    assert share({"limits": {"memory": "500Mi", "cpu": "1"}}) == 0
    limits = limits_of_resources(Resources(memory_limit_bytes=9, swap_bytes=5))
    assert {s.file: s.text for s in v2_settings(limits)}["memory.swap.max"] == "5"


def test_pod_cgroups_leave_swap_limits_to_their_containers(tmp_path: Path) -> None:
    for may_swap, text in ((False, "0"), (True, "max")):
        PodGroups(Tree(2, {"memory": str(tmp_path)}), {}, may_swap=may_swap)
        assert (tmp_path / "kubepods" / "memory.swap.max").read_text() == text


def test_limit_files_of_cgroup_v1_and_v2() -> None:
    limits = Limits(1024, 50_000, 64 * MIB, 100, kill_together=True)
    assert {(s.controller, s.file): s.text for s in v1_settings(limits)} == {
        ("cpu", "cpu.shares"): "1024",
        ("cpu", "cpu.cfs_period_us"): "100000",
        ("cpu", "cpu.cfs_quota_us"): "50000",
        ("memory", "memory.limit_in_bytes"): str(64 * MIB),
        ("pids", "pids.max"): "100",
    }
    assert {(s.controller, s.file): s.text for s in v2_settings(limits)} == {
        ("cpu", "cpu.weight"): "39",
        ("cpu", "cpu.max"): "50000 100000",
        ("memory", "memory.max"): str(64 * MIB),
        ("memory", "memory.swap.max"): "0",
        ("memory", "memory.oom.group"): "1",
        ("pids", "pids.max"): "100",
    }
    free = Limits(cpu_quota_us=UNLIMITED, memory_bytes=UNLIMITED, pids=UNLIMITED)
    assert [s.text for s in v2_settings(free)] == ["max 100000", "max", "0", "max"]
    assert [s.text for s in v1_settings(free)] == ["100000", "-1", "-1", "max"]


def test_limits_of_a_pod_follow_its_qos_class() -> None:
    best_effort = pod({}, {})
    assert resources.pod_path(best_effort) == "kubepods/besteffort/podu1"
    assert resources.pod_limits(best_effort, 10) == Limits(2, UNLIMITED, UNLIMITED, 10)
    full = {"cpu": "500m", "memory": "64Mi"}
    guaranteed = pod({"requests": full, "limits": full}, {"requests": full, "limits": full})
    assert resources.pod_path(guaranteed) == "kubepods/podu1"
    assert resources.pod_limits(guaranteed) == Limits(1024, 100_000, 128 * MIB, UNLIMITED)
    half = pod({"requests": {"cpu": "100m"}, "limits": {"memory": "64Mi"}}, {})
    assert resources.pod_path(half) == "kubepods/burstable/podu1"
    assert resources.pod_limits(half) == Limits(102, UNLIMITED, UNLIMITED, UNLIMITED)


def test_init_containers_and_overhead_count_for_a_pod() -> None:
    one = {"requests": {"cpu": "1"}, "limits": {"cpu": "1"}}
    init = [{"name": "i", "resources": {"requests": {"cpu": "3"}, "limits": {"cpu": "3"}}}]
    found = resources.pod_limits(pod(one, initContainers=init, overhead={"cpu": "1"}))
    assert (found.cpu_shares, found.cpu_quota_us) == (4096, 400_000)


def test_limits_of_a_container_and_those_of_the_pod_as_a_whole() -> None:
    own = pod({"requests": {"cpu": "250m"}, "limits": {"cpu": "1", "memory": "32Mi"}})
    found = container_limits(own)
    assert found == Limits(256, 100_000, 32 * MIB, None, kill_together=True, includes_swap=True)
    whole = {"requests": {"cpu": "1"}, "limits": {"cpu": "2", "memory": "64Mi"}}
    shared = pod({}, {}, resources=whole)
    assert resources.pod_limits(shared) == Limits(1024, 200_000, 64 * MIB, UNLIMITED)
    found = container_limits(shared)
    assert (found.cpu_quota_us, found.memory_bytes) == (200_000, 64 * MIB)


def _mountinfo(folder: Path, *lines: str) -> str:
    path = folder / "mountinfo"
    path.write_text("".join(f"30 24 0:26 {line}\n" for line in lines))
    return str(path)


def _own(folder: Path, text: str) -> str:
    (folder / "own").write_text(text)
    return str(folder / "own")


def test_v1_hierarchies_are_found_below_our_own_group(tmp_path: Path) -> None:
    (tmp_path / "memory" / "me").mkdir(parents=True)
    for name in ("cpu", "pids"):
        (tmp_path / name).mkdir()
    mounts = _mountinfo(
        tmp_path,
        f"/ {tmp_path}/cpu rw - cgroup cgroup rw,cpu,cpuacct",
        f"/ {tmp_path}/memory rw - cgroup cgroup rw,memory",
        f"/ {tmp_path}/pids rw - cgroup cgroup rw,pids",
    )
    own = _own(tmp_path, "3:memory:/me\n2:pids:/gone\n1:cpu,cpuacct:/\n0::/\n")
    tree = detection.detect("x", mounts, own)
    assert tree is not None
    assert tree.version == 1
    assert tree.roots["memory"] == f"{tmp_path}/memory/me/x"
    assert tree.roots["pids"] == f"{tmp_path}/pids/x"
    assert tree.folders("a") == [f"{tmp_path}/{p}/x/a" for p in ("cpu", "memory/me", "pids")]


def _v2(tmp_path: Path, own: str = "0::/\n") -> Tree | None:
    mounts = _mountinfo(tmp_path, f"/ {tmp_path}/v2 rw - cgroup2 cgroup2 rw")
    return detection.detect("x", mounts, _own(tmp_path, own))


def test_v2_enables_controllers_in_every_group_except_leaves(tmp_path: Path) -> None:
    (tmp_path / "v2").mkdir()
    (tmp_path / "v2" / "cgroup.controllers").write_text("cpu io memory pids")
    tree = _v2(tmp_path)
    assert tree is not None
    assert tree.version == 2
    assert tree.controllers == {"cpu", "io", "memory", "pids"}
    tree.create("a/b", Limits(memory_bytes=MIB))
    root = tmp_path / "v2" / "x"
    for folder in (root.parent, root, root / "a"):
        assert (folder / "cgroup.subtree_control").read_text() == "+cpu +io +memory +pids"
    assert not (root / "a" / "b" / "cgroup.subtree_control").exists()
    assert (root / "a" / "b" / "memory.max").read_text() == str(MIB)
    assert tree.kills_file("a/b") == str(root / "a" / "b" / "memory.events")


def test_v2_without_memory_or_pids_controllers_is_unusable(tmp_path: Path) -> None:
    (tmp_path / "v2").mkdir()
    (tmp_path / "v2" / "cgroup.controllers").write_text("hugetlb")
    assert _v2(tmp_path) is None


@pytest.mark.parametrize(
    ("version", "kind", "own"),
    [(1, "cgroup cgroup rw,pids", "2:pids:/a/me\n0::/\n"), (2, "cgroup2 cgroup2 rw", "0::/a/me\n")],
)
def test_a_tree_is_found_by_name_but_not_in_the_cgroup_of_another_container(
    tmp_path: Path, version: int, kind: str, own: str
) -> None:
    files = _mountinfo(tmp_path, f"/ {tmp_path} rw - {kind}"), _own(tmp_path, own)
    (tmp_path / "a/other/x").mkdir(parents=True)
    assert detection.find("x", *files) is None
    (tmp_path / "a/x").mkdir()
    tree = detection.find("x", *files)
    assert tree is not None
    assert (tree.version, tree.folders("")) == (version, [f"{tmp_path}/a/x"])


def test_a_process_outside_our_pid_namespace_is_not_signalled(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "cgroup.procs").write_text("0\n")
    monkeypatch.setattr(os, "kill", lambda pid, _: pytest.fail(f"signalled PID {pid}"))
    assert Tree(2, {"pids": str(tmp_path)}).kill("") == 0


def test_v2_group_usage_is_read(tmp_path: Path) -> None:
    texts = {
        "memory.current": "1000",
        "memory.stat": "anon 600\nfile 400\ninactive_file 300\npgfault 7\npgmajfault 2\n",
        "cpu.stat": "usage_usec 5\nnr_periods 9\nnr_throttled 4\n",
        "pids.current": "3",
    }
    for name, text in texts.items():
        (tmp_path / name).write_text(text)
    usage = Tree(2, {"memory": str(tmp_path)}).usage("")
    assert usage is not None
    assert (usage.cpu_ns, usage.memory_bytes, usage.working_set_bytes) == (5000, 1000, 700)
    assert (usage.rss_bytes, usage.page_faults, usage.major_page_faults) == (600, 7, 2)
    assert (usage.processes, usage.cached_bytes) == (3, 400)
    assert (usage.periods, usage.throttled_periods) == (9, 4)


@pytest.fixture
@fixture_needs("cgroups")
def real(tmp_path: Path) -> Iterator[Tree]:
    tree = detection.open_tree(str(tmp_path))
    assert tree is not None
    yield tree
    tree.kill("")
    tree.remove("")
    assert not any(os.path.exists(root) for root in tree.roots.values())


def test_the_next_kubelet_finds_the_groups_of_the_last_one(real: Tree, tmp_path: Path) -> None:
    """Invariant: A restarted kubelet finds its predecessor's cgroups.

    Implemented in `cgroups.detection.open_tree`.
    """
    groups = PodGroups(real, {"cpu": 2000, "memory": 1 << 33})
    path = groups.set_up(pod({"requests": {"cpu": "100m"}}))
    again = detection.open_tree(str(tmp_path))
    assert again == real
    assert PodGroups(again, {"cpu": 2000}).uids() == ["u1"]
    assert PodGroups(again, {"cpu": 2000}).path("u1") == path


def test_removing_a_pod_kills_its_processes(real: Tree) -> None:
    """Invariant: No process outlives its pod: any process left in the pod's cgroup is killed.

    Implemented in `cgroups.pods.PodGroups.remove`.
    """
    groups = PodGroups(real, {"cpu": 2000, "memory": 1 << 33}, 50)
    path = groups.set_up(pod({"requests": {"cpu": "100m"}}))
    groups.balance([pod({"requests": {"cpu": "100m"}})])
    real.create(f"{path}/c")
    join = " ".join(f"echo 0 > {file};" for file in real.members_files(f"{path}/c"))
    with subprocess.Popen(["sh", "-c", f"{join} echo in; exec sleep 1000"], stdout=-1) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"in\n"
        assert process.pid in real.processes(path)
        groups.remove("u1")
        assert process.wait(seconds()) == -9
    assert not real.exists(path)
    assert groups.uids() == []


def test_a_frozen_pod_and_its_cgroups_are_removed_although_the_record_is_damaged(
    real: Tree, tmp_path: Path
) -> None:
    real.create("pod")
    file, frozen = ("freezer.state", "FROZEN") if real.version == 1 else ("cgroup.freeze", "1")
    with subprocess.Popen(["sleep", "1000"]) as process:
        try:
            for members in real.members_files("pod"):
                Path(members).write_text(str(process.pid))
            Path(real.freezer("pod"), file).write_text(frozen)
            os.truncate(tmp_path / detection.RECORD, 0)
            os.truncate(state_files.spare_of(tmp_path / detection.RECORD), 0)
            reap.reap(str(tmp_path))
            assert not any(map(os.path.exists, real.folders("")))
            assert process.wait(seconds()) == -9
        finally:
            real.thaw_all()
            process.kill()


def test_a_group_may_have_a_larger_cpu_quota_than_its_parent(real: Tree) -> None:
    """This happens to a pod when raykube itself runs in a container with few CPUs."""
    real.create("few", Limits(cpu_quota_us=50_000))
    real.create("few/pod", Limits(cpu_quota_us=200_000))
    real.create("few/pod/container", Limits(cpu_quota_us=100_000))
    real.limit("few/pod/container", Limits(cpu_quota_us=20_000))
    if real.version == 1:
        files = [
            Path(real.roots["cpu"], "few", at, "cpu.cfs_quota_us")
            for at in ("pod", "pod/container")
        ]
        assert [file.read_text() for file in files] == ["-1\n", "20000\n"]


def test_memory_beyond_the_limit_is_killed_and_counted(real: Tree) -> None:
    real.create("c", Limits(memory_bytes=32 * MIB))
    join = " ".join(f"echo 0 > {file};" for file in real.members_files("c"))
    script = f"{join} exec python3 -c 'bytearray(256 << 20)'"
    assert subprocess.run(["sh", "-c", script], check=False).returncode == -9
    assert "oom_kill 1" in Path(real.kills_file("c")).read_text()


OPENS = """
import json, os, sys
from cluster.kubelet.cgroups import detection, limits
tree = detection.open_tree(sys.argv[1])
tree.create("kubepods/c", limits.Limits(memory_bytes=1 << 20))
own = dict(detection._own_paths(open("/proc/self/cgroup").read()))[""]
print(json.dumps([own, tree.roots["memory"]]), flush=True)
tree.remove("")
"""
OF_A_CONTAINER = """
umount /sys/fs/cgroup && mount -t cgroup2 cgroup2 /sys/fs/cgroup && exec "$@"
"""


def _opened(folder: Path, *prefix: str) -> tuple[str, str]:
    """Return (own cgroup, the node's cgroup directory) for a process started with `prefix`."""
    command = [*prefix, sys.executable, "-c", OPENS, str(folder)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    own, root = json.loads(done.stdout)
    return own, root


@pytest.fixture
@fixture_needs("systemd")
def unit() -> list[str]:
    """Return the prefix that runs a command in a systemd unit with a delegated cgroup."""
    whose = [] if os.geteuid() == 0 else ["--user"]
    return ["systemd-run", *whose, "--scope", "--quiet", "--property=Delegate=yes"]


def test_groups_are_created_inside_a_delegated_unit(unit: list[str], tmp_path: Path) -> None:
    """Invariant: With cgroup v2, cgroups are created only where systemd or the surrounding
    container allows it.

    Implemented in `cgroups.delegation`.
    """
    own, root = _opened(tmp_path, *unit)
    if os.geteuid() == 0:
        assert own.endswith(f"/{detection.PROCESSES}")
        assert os.path.dirname(root) == V2 + os.path.dirname(own)
    else:  # systemd delegates the user's whole service tree to the user.
        service = f"user@{os.geteuid()}.service"
        assert f"/{service}/" in own
        assert os.path.basename(os.path.dirname(root)) == service


@pytest.mark.needs("mounts")
def test_groups_are_inside_the_container_that_a_cluster_runs_in(
    unit: list[str], tmp_path: Path
) -> None:
    container = ["unshare", "--cgroup", "--mount", "sh", "-ec", OF_A_CONTAINER, "sh"]
    own, root = _opened(tmp_path, *unit, *container)
    assert own == f"/{detection.PROCESSES}"
    assert os.path.dirname(root) == V2


@pytest.mark.needs("mounts")
def test_groups_outlive_the_login_session(unit: list[str], tmp_path: Path) -> None:
    own, root = _opened(tmp_path, "systemd-run", "--scope", "--quiet", "--slice=user-0.slice")
    assert own.startswith("/user.slice/user-0.slice/")
    assert os.path.dirname(root) == V2
