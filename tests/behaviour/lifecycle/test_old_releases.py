"""Clusters, directories and backups of earlier releases, which are taken from Git's history."""

from __future__ import annotations

import contextlib
import itertools
import json
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import image_archives
import pytest
import workloads_at_rest
from node_cluster import IDLE
from other_user import PROJECT
from patience import eventually, seconds, timeout
from profile_hosts import login, profile_hosts
from ray_machines import Machine, only_ray, ready_nodes
from releases import PREVIOUS, RELEASES, unpack
from stateful_cluster import StatefulCluster, temporary

from actors import control, state_files
from actors.control import messages
from cluster.client import ClientError
from cluster.lab.harness.hosts import Hosts
from cluster.lifecycle.directory import spec_file
from cluster.machinery.status import ApiError

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(600),
    pytest.mark.needs("cluster", "pod-networks", "other-user", "git-history", "busybox"),
]
USER = 12322
BEFORE_STORE_IDS = "0.3"
IMAGE = "loaded:1"


def install(cluster: StatefulCluster, release: str = "") -> None:
    """Put a release, or this checkout, at the path from which the cluster imports its code."""
    source = cluster.home / release if release else PROJECT
    if release:
        unpack(release, source)
        subprocess.run(["chown", "-R", str(cluster.user or 0), source], check=True)
    state_files.replace_link(cluster.home / "installed", str(source))
    cluster.environment["PYTHONPATH"] = str(cluster.home / "installed")


@contextlib.contextmanager
def writing(cluster: StatefulCluster) -> Iterator[None]:
    """Write during the block, and then assert that every acknowledged write exists."""
    done, acknowledged = threading.Event(), set()

    def write() -> None:
        for name in itertools.takewhile(lambda _: not done.wait(0.05), map(str, itertools.count())):
            with contextlib.suppress(ApiError, ClientError):
                api.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}})
                acknowledged.add(name)

    with cluster.api() as api, ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            done.set()
        writer.result()
        assert acknowledged
        assert acknowledged <= {each["metadata"]["name"] for each in api.list("configmaps")}
        print(f"{len(acknowledged)} acknowledged writes")


def start_image_pod(cluster: StatefulCluster, name: str) -> None:
    """Start a pod that has the loaded image as its root and as a volume."""
    container = {"name": "main", "image": IMAGE, "command": ["sh", "-c", IDLE]}
    spec = {
        "containers": [container | {"volumeMounts": [{"name": "v", "mountPath": "/v"}]}],
        "volumes": [{"name": "v", "image": {"reference": IMAGE}}],
    }
    with cluster.api() as api:
        api.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})
        api.wait_ready("pod", name, timeout_s=seconds(120))


@pytest.mark.parametrize(
    ("release", "user"),
    [
        (PREVIOUS, None),
        ("0.2", None),
        pytest.param(PREVIOUS, USER, marks=pytest.mark.more),
        pytest.param("0.2", USER, marks=pytest.mark.more),
        pytest.param(BEFORE_STORE_IDS, None, marks=pytest.mark.more),
    ],
)
def test_an_upgrade_under_writes_replaces_every_process_and_loses_nothing(
    release: str, user: int | None
) -> None:
    """Invariant: An upgrade loses no acknowledged write and restarts no pod.

    Implemented in `upgrade`.
    """
    with temporary(user) as cluster:
        install(cluster, release)
        cluster.raykube("up", "--nodes=1", "--chaos", "--no-ingress")
        cluster.fill()
        cluster.raykube("image", "load", str(image_archives.busybox(cluster.home / "a.tar", IMAGE)))
        start_image_pod(cluster, "before")
        with cluster.api() as api:
            workloads = workloads_at_rest.start(api, IMAGE)
        old = {
            pid
            for pid, command in cluster.processes().items()
            if command.startswith("ray::") or "ray_zygote.py\0" in command
        }
        assert len(old) >= len(cluster.components())
        install(cluster)
        assert "run `raykube upgrade" in cluster.raykube("status").stderr
        with writing(cluster):
            cluster.raykube("upgrade")
        assert "upgrade" not in cluster.raykube("status").stderr
        eventually(lambda: old.isdisjoint(cluster.processes()))
        assert cluster.components()["node-0"]["certificates_expire_s"]  # Only new code reports it.
        assert spec_file.read(cluster.directory).store_ids
        cluster.assert_whole()
        with cluster.api() as api:
            workloads_at_rest.assert_undisturbed(api, IMAGE, workloads)
        start_image_pod(cluster, "after")
        other = image_archives.busybox(cluster.home / "b.tar", IMAGE, User="guest")
        cluster.raykube("images", "load", str(other))  # Replacing the tag collects garbage.
        with cluster.api() as api:
            for name in ("before", "after"):
                read = api.kubectl("exec", name, "--", "cat", "/etc/group", "/v/etc/group")
                assert read.count("media") == 2
            pods = api.list("pods", "default")
        assert [pod["status"]["containerStatuses"][0]["restartCount"] for pod in pods] == [0, 0, 0]


@pytest.mark.more
@pytest.mark.parametrize(
    ("release", "user"),
    [*((each, None) for each in RELEASES), ("0.2", USER), (PREVIOUS, USER)],
)
def test_directories_and_backups_open_whole(release: str, user: int | None) -> None:
    with temporary(user) as cluster:
        install(cluster, release)
        cluster.raykube("up", "--nodes=1")
        cluster.fill()
        cluster.raykube("store", "snapshot", "backup.db")
        if release == "0.1":  # This release has no `stop`.
            install(cluster)
        cluster.raykube("stop")
        eventually(lambda: not cluster.processes())
        install(cluster)
        cluster.raykube("start")
        cluster.assert_whole()
        cluster.raykube("down")
        cluster.raykube("up", "--nodes=1", "--members=1", "--restore=backup.db")
        cluster.assert_whole(volume=False)


class UpgradedHead(Machine):
    """A session on the first host, whose `raykube` runs the code that `install` has chosen."""

    def __init__(self, hosts: Hosts, python: Path) -> None:
        super().__init__(hosts, hosts.home)
        self._python = python

    def command(self, *words: str) -> list[str]:
        return [str(self._python), "-P", "-m", "raykube", *words]

    def start_servers(self, name: str) -> None:
        """Start a web server on each node, and a Service for them."""
        script = "mkdir /www; hostname >/www/index.html; exec httpd -f -p 8080 -h /www"
        for node in ready_nodes(self):
            placed = json.dumps({"spec": {"nodeSelector": {"kubernetes.io/hostname": node}}})
            options = (f"--image={IMAGE}", f"--labels=app={name}", f"--overrides={placed}")
            self.kubectl("run", f"{name}-{node}", *options, "--command", "--", "sh", "-c", script)
        self.kubectl("create", "service", "clusterip", name, "--tcp=80:8080")
        self.kubectl("wait", "--for=condition=Ready", "pods", "--all", timeout())

    def assert_pods_connect(self, count: int) -> None:
        """Assert that no pod has restarted, and that each reaches all pods and their Services."""
        pods = json.loads(self.kubectl("get", "pods", "-o", "json"))["items"]
        restarts = [pod["status"]["containerStatuses"][0]["restartCount"] for pod in pods]
        assert restarts == [0] * count
        names = {pod["metadata"]["name"] for pod in pods}
        targets = {f"{pod['status']['podIP']}:8080" for pod in pods}
        targets |= {pod["metadata"]["labels"]["app"] for pod in pods}
        script = " && ".join(f"timeout 20 wget -qO- http://{target}" for target in targets)
        for name in names:
            fetch = partial(self.kubectl, "exec", name, "--", "sh", "-c", script)
            assert set(eventually(fetch).split()) == names


@pytest.mark.timeout(1200)
@pytest.mark.needs("hosts", "host-profiles")
@pytest.mark.parametrize(
    ("release", "profile", "is_shipped", "options"),
    [
        (BEFORE_STORE_IDS, "root", False, "--nodes=2 --no-metrics --no-ingress"),
        pytest.param(BEFORE_STORE_IDS, "root", True, "--nodes=auto", marks=pytest.mark.more),
        pytest.param(BEFORE_STORE_IDS, "user", False, "--nodes=2", marks=pytest.mark.more),
        pytest.param("0.2", "root", False, "--nodes=2", marks=pytest.mark.more),
        pytest.param(PREVIOUS, "root", False, "--nodes=2", marks=pytest.mark.more),
        pytest.param(PREVIOUS, "user", False, "--nodes=2", marks=pytest.mark.more),
    ],
)
def test_an_upgrade_on_several_hosts_restarts_each_component_once_and_no_pod(
    tmp_path: Path, release: str, profile: str, is_shipped: bool, options: str
) -> None:
    installation, python = StatefulCluster(tmp_path), tmp_path / "bin/python"
    install(installation, release)
    python.parent.mkdir()
    python.write_text(f'#!/bin/sh\nPYTHONPATH={tmp_path}/installed exec {sys.executable} "$@"')
    for path in (tmp_path, python):
        path.chmod(0o755)
    pythons = {1: str(python), 2: only_ray(tmp_path / "only-ray") if is_shipped else str(python)}
    with profile_hosts(profile, agents=is_shipped, registry=False, pythons=pythons) as hosts:
        head = UpgradedHead(hosts, python)
        directory = Path(hosts.state["folder"], "disks/1/home/default")
        head.up(*options.split())
        eventually(lambda: len(ready_nodes(head)) == 2)
        head.kubectl("create", "secret", "generic", "kept", "--from-literal=word=secret")
        archive = image_archives.busybox(hosts.shared / "a.tar", IMAGE)
        for number in hosts.numbers:  # These releases load an image on one host only.
            head.run(*head.command("image", "load", str(archive)), number=number)
        head.start_servers("before")
        head.assert_pods_connect(2)
        assert bool(spec_file.read(directory).store_ids) == (release == PREVIOUS)
        install(installation)
        head.raykube("upgrade", f"--wait={seconds(150):.0f}s")
        components = control.call(str(directory), messages.GetStates())
        restarts = {name: each["restarts"] for name, each in components.items()}
        assert set(restarts.values()) == {1}, (directory / "logs/supervisor.log").read_text()
        standby = (directory / f"logs/standby-{hosts.address(1)}.log").read_text()
        _, old_process, _ = standby.split("starts as process")
        assert "replica updated, term 2" in old_process, standby
        assert spec_file.read(directory).store_ids
        assert "c2VjcmV0" in head.kubectl("get", "secret", "kept", "-o", "json")
        head.start_servers("after")
        head.assert_pods_connect(4)
        head.raykube("down")


@pytest.mark.more
@pytest.mark.needs("host-profiles", "proot", "x86-64")
def test_containers_under_proot_survive_an_upgrade_and_proot_stays_available() -> None:
    with profile_hosts("restricted", 1, ray=False, registry=False) as hosts:
        user, installation = login(hosts), StatefulCluster(hosts.shared)
        install(installation, BEFORE_STORE_IDS)
        raykube = ("env", f"PYTHONPATH={installation.environment['PYTHONPATH']}", "raykube")

        def start(name: str, *options: str) -> int:
            """Start a pod, and return the number of proot processes."""
            user.kubectl(
                "run", name, f"--image={IMAGE}", *options, "--command", "--", "sh", "-c", IDLE
            )
            eventually(lambda: "Running" in user.kubectl("get", "pod", name), usual_s=60)
            return int(user.tried("pgrep", "-cx", "proot").stdout)

        user.run(*raykube, "up", "--nodes=1", "--members=1", "--no-ingress")
        user.run(
            *raykube, "images", "load", str(image_archives.busybox(hosts.shared / "a.tar", IMAGE))
        )
        assert start("before") == 1
        user.kubectl("exec", "before", "--", "sh", "-c", "echo kept > /file")
        install(installation)
        user.run(*raykube, "upgrade")
        manifest = hosts.shared / "class.yaml"
        manifest.write_text(
            "apiVersion: node.k8s.io/v1\nkind: RuntimeClass\nmetadata: {name: p}\nhandler: proot"
        )
        user.kubectl("create", "-f", str(manifest))
        assert start("traced") == 1
        assert start("chosen", '--overrides={"spec": {"runtimeClassName": "p"}}') == 2
        assert user.kubectl("exec", "before", "--", "cat", "/file") == "kept\n"
        for name in ("before", "traced", "chosen"):
            assert "media" in user.kubectl("exec", name, "--", "cat", "/etc/group")
        user.kubectl("delete", "pods", "--all")
        eventually(lambda: user.tried("pgrep", "-x", "proot").returncode)
        user.run(*raykube, "down")


SESSION = (
    "status", "start", "down", "up --name=UPPER", "up --restore=garbage",
    "up --members=1 --nodes=1", "up", "start", "kill typo", "kill store-0 --power-off",
    "nodes add 1000", "nodes remove typo", "store replace-member typo",
    "store replace-member store-0", "replace-machine typo", "certificates renew", "stop", "stop",
    "status", "upgrade", "nodes add", "kill store-0", "certificates renew",
    "certificates renew --all", "up --members=3", "up --restore=garbage", "down",
)  # fmt: skip
CONNECT = """
import raykube
try:
    raykube.connect().close()
except raykube.CommandFailed as error:
    raise SystemExit(100 + error.code)
"""


@pytest.mark.more
def test_exit_codes_and_exceptions_with_a_cluster_are_those_of_the_releases() -> None:
    """`test_released_interfaces.py` compares the flags, and the codes that need no cluster."""

    def observe(release: str) -> list[tuple[str, int]]:
        with temporary() as cluster:
            install(cluster, release)
            (cluster.home / "garbage").write_text("not a backup")
            cluster.environment["TMPDIR"] = str(cluster.home)  # A failed `up` keeps logs there.
            codes = []
            for line in SESSION:
                codes.append((line, cluster.python("-m", "raykube", *line.split()).returncode))
                if line in ("status", "up"):
                    codes.append(("connect", cluster.python("-c", CONNECT).returncode))
            return codes

    codes = observe("")
    for release in RELEASES:
        if not release.startswith("0.1"):  # These releases lack many of the session's commands.
            assert codes == observe(release), release
    assert {code for _, code in codes} == {0, 1, 2, 3, 4, 6, 103, 106}
