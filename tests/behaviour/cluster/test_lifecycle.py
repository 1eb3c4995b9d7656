"""`raykube up` and `down`: concurrent clusters, failed starts and complete cleanup."""

from __future__ import annotations

import json
import os
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from cluster_commands import Cluster, run
from patience import eventually, seconds, timeout

from actors.hosts import ray_head
from cluster.lifecycle import create
from cluster.lifecycle.directory import clusters


@pytest.fixture
def small(cluster, tmp_path):
    """Yield the commands for a second cluster in the same home directory, not started yet."""
    second = Cluster("second", cluster.home, str(tmp_path / "config"))
    yield second
    second.raykube("down", check=False)


def processes_naming(text: str) -> list[str]:
    """Return the live processes whose command line or environment contains `text`."""
    found = []
    for pid in filter(str.isdigit, os.listdir("/proc")):
        try:
            content = Path(f"/proc/{pid}/cmdline").read_bytes()
            content += Path(f"/proc/{pid}/environ").read_bytes()
        except OSError:
            continue
        if text.encode() in content and int(pid) != os.getpid():
            found.append(f"{pid}: {content[:100]!r}")
    return found


def kept_logs(failed: subprocess.CompletedProcess[str]) -> Path:
    """Return the log directory that a failed start reported."""
    return Path(failed.stderr.partition("the logs are in ")[2].split()[0])


def up(cluster: Cluster, *options: str, check: bool = True):
    shape = ("--members", "1", "--nodes", "1", "--kubeconfig", cluster.kubeconfig)
    wait = ("--wait", f"{seconds(120):.0f}s")
    return cluster.raykube("up", *shape, *wait, *options, check=check)


ON_ITS_NODE = '--overrides={"spec": {"nodeName": "node-0", "terminationGracePeriodSeconds": 1}}'
"""Pins a pod, because the backup also contains the other cluster's nodes."""


@pytest.fixture(scope="module")
def backup(cluster, tmp_path_factory):
    """Return the file of a backup, and a ConfigMap that now exists only in that backup."""
    file = str(tmp_path_factory.mktemp("backup") / "backup.db")
    cluster.kubectl("create", "configmap", "kept", "--from-literal=key=value")
    config_map = cluster.get("configmap", "kept")
    assert "verified" in cluster.raykube("store", "snapshot", file).stdout
    cluster.kubectl("delete", "configmap", "kept")
    return file, config_map


@pytest.fixture(scope="module")
def restored(cluster, backup, tmp_path_factory):
    """Yield a second cluster that has started from the backup. Its last test deletes it."""
    file, _ = backup
    second = Cluster("restored", cluster.home, str(tmp_path_factory.mktemp("restored") / "config"))
    try:
        up(second, "--restore", file)
        yield second
    finally:
        second.raykube("down", check=False)


@pytest.fixture(scope="module")
def idle_pod(restored):
    restored.kubectl("run", "idle", "--image=host", ON_ITS_NODE, "--command", "--", "sleep", "4242")
    restored.kubectl("wait", "--for=condition=Ready", "pod/idle", timeout())
    return "idle"


def test_a_cluster_from_a_backup_has_its_objects_and_accepts_writes(restored, backup):
    _, config_map = backup
    assert restored.get("configmap", "kept") == config_map
    restored.kubectl("label", "configmap", "kept", "changed=yes")


@pytest.mark.usefixtures("idle_pod")
def test_a_running_copy_leaves_the_nodes_of_the_original_alone(cluster):
    assert len(cluster.get("nodes")["items"]) == 3


def test_an_upgrade_restarts_no_container(restored, idle_pod):
    upgraded = restored.raykube("upgrade", "--wait", f"{seconds(120):.0f}s")
    assert "runs the code that is installed now" in upgraded.stderr
    assert restored.get("pod", idle_pod)["status"]["containerStatuses"][0]["restartCount"] == 0


@pytest.mark.usefixtures("idle_pod")
def test_a_deleted_cluster_leaves_no_file_process_or_mount(restored):
    temp_folder = ray_head.load(str(restored.folder)).temp_folder
    restored.raykube("down")
    assert not restored.folder.exists()
    assert not os.path.exists(temp_folder)
    assert not os.path.exists(restored.kubeconfig)
    assert processes_naming(str(restored.folder)) == []
    assert str(restored.folder) not in Path("/proc/self/mounts").read_text()


def test_a_backup_that_is_cut_short_is_refused_and_leaves_nothing(cluster, small, tmp_path):
    backup = tmp_path / "cut.db"
    cluster.raykube("store", "snapshot", str(backup))
    backup.write_bytes(backup.read_bytes()[:-1])
    refused = up(small, "--restore", str(backup), check=False)
    assert refused.returncode == 1
    assert "not a usable backup" in refused.stderr
    assert not small.folder.exists()
    assert "the logs are in" not in refused.stderr, "nothing was started"


def test_the_logs_that_a_failed_start_keeps_include_rays(cluster, monkeypatch, tmp_path):
    monkeypatch.setenv("RAYKUBE_HOME", cluster.home)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    logs = create._keep_logs(clusters.load(cluster.name))
    assert logs.is_relative_to(tmp_path)
    assert (logs / "store-0.log").exists()
    assert list((logs / "ray").glob("raylet.*"))


def test_python_clients_bypass_a_proxy_with_the_usual_no_proxy(cluster, tmp_path):
    code = (
        "import kr8s, kubernetes; kr8s.version(); "
        "kubernetes.config.load_kube_config(); kubernetes.client.CoreV1Api().list_node()"
    )
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        environment = {
            "HTTPS_PROXY": f"http://127.0.0.1:{refusing.getsockname()[1]}",
            "NO_PROXY": "localhost,127.0.0.1",
            "KUBECONFIG": cluster.kubeconfig,
            "TMPDIR": str(tmp_path),
        }
        subprocess.run([sys.executable, "-c", code], env=environment, timeout=seconds(), check=True)


def test_other_users_cannot_reach_rays_session_directory(cluster):
    private = Path(ray_head.load(str(cluster.folder)).temp_folder)
    assert list(private.glob("**/sockets/raylet")), "Ray's sockets are below the directory"
    assert private.stat().st_mode & 0o7777 == 0o700


def test_the_same_name_twice_is_refused_and_harms_nothing(cluster):
    again = cluster.raykube("up", "--kubeconfig", cluster.kubeconfig, check=False)
    assert again.returncode == 4
    assert "exists already" in again.stderr
    assert cluster.get("nodes")["items"]


def test_a_start_that_times_out_is_rolled_back(small):
    failed = up(small, "--wait", "0.01s", check=False)
    assert failed.returncode == 5
    assert "not ready after" in failed.stderr
    assert "--retain" in failed.stderr
    logs = kept_logs(failed)
    assert list(logs.glob("*.log")), "of as many parts as had begun"
    shutil.rmtree(logs)
    assert not small.folder.exists()
    assert processes_naming(str(small.folder)) == []


@pytest.mark.more
def test_a_cluster_runs_on_an_existing_ray_cluster(small, tmp_path, monkeypatch):
    """An external Ray cluster must be unchanged after the cluster is deleted."""
    monkeypatch.setenv("RAYKUBE_RAY", "full")
    folder = tmp_path / "ray"
    (folder / "logs").mkdir(parents=True)
    head = ray_head.start(str(folder), "127.126.0.1:6426")
    environment = ray_head.client_environment(str(folder))
    small.environment = {key: environment[key] for key in ("RAY_AUTH_MODE", "RAY_AUTH_TOKEN_PATH")}
    try:
        before = set(ray_head.processes(head))
        up(small, "--ray-address", head.address)
        assert small.get("nodes")["items"][0]["metadata"]["name"] == "node-0"
        small.raykube("down")
        names = (
            "import ray, json, sys; ray.init(address=sys.argv[1], log_to_driver=False, "
            "_node_ip_address='127.126.0.1');"
            "print(json.dumps(ray.util.list_named_actors(all_namespaces=True)))"
        )
        listed = subprocess.run(
            [sys.executable, "-c", names, head.address],
            env={**os.environ, **environment}, capture_output=True, text=True, timeout=seconds(),
        )  # fmt: skip
        assert json.loads(listed.stdout.splitlines()[-1]) == []
        assert before <= set(ray_head.processes(head))
    finally:
        ray_head.end(head)


def test_status_kubeconfig_and_logs_work_without_ray(cluster):
    assert "api-server-0" in cluster.raykube("status").stdout
    assert cluster.raykube("kubeconfig").stdout == (cluster.folder / "kubeconfig").read_text()
    assert "starts as process" in cluster.raykube("logs", "store-0").stdout
    unknown = cluster.raykube("logs", "nothing", check=False)
    assert unknown.returncode == 1
    assert "available logs: api-server-0" in unknown.stderr


def test_a_running_controller_logs_why_it_waits_once_it_is_asked_to(cluster, namespace):
    managers = [name for name in cluster.raykube("status").stdout.split() if "-manager-" in name]
    for name in managers:
        cluster.raykube("debug-logs", name, "--for=2m")
    image = "--image=raykube.dev/host-files"
    cluster.kubectl("create", "job", "failing", "-n", namespace, image, "--", "false")

    def logs():
        return "".join(cluster.raykube("logs", name, "--tail=-1").stdout for name in managers)

    eventually(lambda: f"creating no pod for job {namespace}/failing" in logs())
    assert cluster.raykube("debug-logs", "nothing", check=False).returncode == 1


@pytest.mark.needs("etcdctl")
def test_etcdctl_reads_the_store_when_the_etcd_gateway_is_enabled(cluster):
    lines = (cluster.folder / "etcd.env").read_text().splitlines()
    words = " ".join(line.removeprefix("export ") for line in lines).split()
    environment = {**os.environ, **dict(word.split("=", 1) for word in words)}

    def etcdctl(*arguments: str) -> str:
        return run(["etcdctl", *arguments], environment, check=True, timeout_s=seconds()).stdout

    cluster.kubectl("create", "configmap", "seen-by-etcd")
    key = "/registry/configmaps/default/seen-by-etcd"
    assert etcdctl("get", key, "--keys-only").strip() == key
    assert len(etcdctl("member", "list").splitlines()) == 3
    cluster.kubectl("delete", "configmap", "seen-by-etcd")
    assert etcdctl("get", key) == ""
