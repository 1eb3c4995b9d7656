"""A node whose containers run in a real containerd, seen through the real kubectl."""

from __future__ import annotations

import contextlib
import re
import shutil
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import command_checks
import pytest
from containerd import IMAGE, Containerd
from dra_driver import DraDriver, allocate, claim
from node_cluster import Cluster, without_early_message_warning
from node_cluster import pod as any_pod
from patience import eventually, output_with, seconds, timeout
from registries import PASSWORD, USER, docker_registry
from root_images import from_root

import raykube
from cluster.engine.images.store import ImageStore
from cluster.engine.system.host import architecture
from cluster.machinery.image_names import parse

pytestmark = pytest.mark.needs("kubectl", "cri")


def pod(name: str, *command: str, container: Any = None, **spec: Any) -> dict[str, Any]:
    main = {"image": IMAGE} | (container or {})
    return any_pod(name, *command, container=main, **spec)


@pytest.fixture(scope="module")
def cluster(containerd: Containerd, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("cluster")
    node = {"runtime": "cri", "runtime_endpoint": containerd.endpoint}
    with pytest.MonkeyPatch.context() as patch:  # The kubelet polls for the runtime's health.
        patch.setattr("cluster.kubelet.runtimes.cri.runtime._CONDITION_S", 0.5)
        patch.setattr("cluster.kubelet.host.node_agent._CHANGES_S", 0.2)
        made = Cluster(folder, node=node | {"cdi_folders": [str(folder / "cdi")]})
        yield made
        made.close()


def test_the_node_reports_its_container_runtime(cluster: Cluster) -> None:
    eventually(lambda: bool(cluster.get("nodes")["items"]))
    cluster.kubectl("wait", "--for=condition=Ready", "node/node-1", timeout())
    info = cluster.get("node", "node-1")["status"]["nodeInfo"]
    assert info["containerRuntimeVersion"].startswith("containerd://1.")


def test_the_python_api_runs_commands_and_kills_them_at_their_deadline(cluster: Cluster) -> None:
    with (
        contextlib.closing(raykube.Cluster(cluster.kubeconfig, None)) as kube,
        command_checks.sandbox(kube, IMAGE) as sandbox,
    ):
        for check in command_checks.WITH_ANY_RUNTIME:
            check(sandbox)


def test_a_pod_runs_from_its_image_and_reports_it(cluster: Cluster) -> None:
    cluster.apply(pod("first", "sh", "-c", "echo out; echo err >&2; cat /etc/passwd; sleep 1000"))
    cluster.wait("first", "condition=Ready")
    status = cluster.get("pod", "first")["status"]
    container = status["containerStatuses"][0]
    assert container["containerID"].startswith("containerd://")
    assert container["imageID"].startswith("sha256:")
    output_with(lambda: cluster.kubectl("logs", "first"), "out\n", "guest:x:1000")
    cluster.kubectl("delete", "pod", "first", "--grace-period=1", timeout())


POD_IP = [{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}]
WEB = "mkdir /tmp/web; echo -n here >/tmp/web/index.html; exec httpd -f -p $POD_IP:8080 -h /tmp/web"
BRIEF = {"terminationGracePeriodSeconds": 1}


@pytest.fixture(scope="module")
def box(cluster: Cluster) -> str:
    """The name of a pod that serves HTTP."""
    container = {"env": POD_IP, "ports": [{"containerPort": 8080, "hostPort": 8089}]}
    cluster.apply(pod("box", "sh", "-c", WEB, container=container, **BRIEF))
    cluster.wait("box", "condition=Ready")
    return "box"


def run(cluster: Cluster, *arguments: str, stdin: bytes = b"") -> tuple[int, bytes, bytes]:
    command = cluster.command(*arguments)
    done = subprocess.run(command, input=stdin, capture_output=True, timeout=seconds(120))
    return done.returncode, done.stdout, without_early_message_warning(done.stderr)


def test_exec_streams_input_and_output(cluster: Cluster, box: str) -> None:
    script = "cat; echo err >&2; exit 7"
    code, out, err = run(cluster, "exec", "-i", box, "--", "sh", "-c", script, stdin=b"in" * 50_000)
    assert (code, out) == (7, b"in" * 50_000)
    assert err.startswith(b"err\n")
    code, _, err = run(cluster, "exec", box, "--", "/no/such/program")
    assert code == 1
    assert err.count(b"failed to exec in container") == 1
    overrides = '--overrides={"spec":{"nodeName":"node-1"}}'
    talk = (
        "run",
        "talk",
        "-i",
        "--rm",
        "--restart=Never",
        f"--image={IMAGE}",
        "--quiet",
        overrides,
    )
    said = run(cluster, *talk, "--", "sh", "-c", "read x; echo got $x", stdin=b"hi\n")
    assert said[1].startswith(b"got hi\n"), said


def test_files_are_copied_both_ways(cluster: Cluster, box: str, tmp_path: Path) -> None:
    sent, back = tmp_path / "sent", tmp_path / "back"
    sent.write_bytes(bytes(range(256)) * 5000)
    cluster.kubectl("cp", str(sent), f"{box}:/tmp/file")
    cluster.kubectl("cp", f"{box}:/tmp/file", str(back))
    assert back.read_bytes() == sent.read_bytes()


def test_ports_are_forwarded(cluster: Cluster, box: str) -> None:
    command = cluster.command("port-forward", box, ":8080")
    with subprocess.Popen(command, stdout=subprocess.PIPE) as forward:
        try:
            assert forward.stdout is not None
            found = re.search(rb"127\.0\.0\.1:(\d+)", forward.stdout.readline())
            assert found is not None
            url = f"http://127.0.0.1:{int(found[1])}/"
            with urllib.request.urlopen(url, timeout=seconds()) as answer:
                assert answer.read() == b"here"
        finally:
            forward.kill()


def test_a_host_port_forwards_to_its_container(cluster: Cluster, box: str) -> None:
    def answers() -> bool:
        try:
            with urllib.request.urlopen(url, timeout=seconds()) as answer:
                return bool(answer.read() == b"here")
        except OSError:
            return False

    url = f"http://{cluster.get('pod', box)['status']['hostIP']}:8089/"
    eventually(answers)


def test_pod_usage_is_reported(cluster: Cluster, box: str) -> None:
    def used() -> int:
        page = cluster.kubectl("get", "--raw", "/api/v1/nodes/node-1/proxy/metrics/resource")
        lines = [line for line in page.splitlines() if line.startswith("container_memory_working")]
        return sum(int(float(line.split()[1])) for line in lines if f'pod="{box}"' in line)

    eventually(lambda: used() > 0)


def test_user_capabilities_and_root_file_system_match_the_spec(cluster: Cluster) -> None:
    script = (
        "id -u; id -g; id -G; grep -E 'CapEff|NoNewPrivs|Seccomp:' /proc/self/status; "
        "touch /x 2>&1; cat /data/f; grep -c ' /sys/firmware ' /proc/mounts"
    )
    security = {
        "runAsUser": 1000,
        "runAsGroup": 2000,
        "readOnlyRootFilesystem": True,
        "allowPrivilegeEscalation": False,
        "capabilities": {"drop": ["ALL"]},
        "seccompProfile": {"type": "RuntimeDefault"},
    }
    container = {
        "securityContext": security,
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    secure = pod(
        "secure",
        "sh",
        "-c",
        script,
        container=container,
        restartPolicy="Never",
        securityContext={"fsGroup": 3000},
        volumes=[{"name": "data", "configMap": {"name": "data"}}],
    )
    data = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "data"}}
    cluster.apply(data | {"data": {"f": "mounted\n"}}, secure)
    cluster.wait("secure", "jsonpath={.status.phase}=Succeeded")
    lines = cluster.kubectl("logs", "secure").splitlines()
    assert lines[:2] == ["1000", "2000"]
    assert set(lines[2].split()) >= {"2000", "3000"}
    state = dict(line.split(":\t") for line in lines[3:6])
    assert state == {"CapEff": "0" * 16, "NoNewPrivs": "1", "Seccomp": "2"}
    assert "Read-only file system" in lines[6]
    assert lines[7] == "mounted"
    assert lines[-1] == "1"  # what a container must not see is hidden
    cluster.kubectl("delete", "pod", "secure", timeout())


def test_a_local_image_is_mounted_as_a_volume(cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / "hello").write_text("from the image")
    store = ImageStore(str(Path(cluster.data_dir, "images")))
    from_root(store, str(tmp_path), architecture(), parse("files:1"), {})
    volume = {"name": "v", "image": {"reference": "files:1"}}
    container = {"volumeMounts": [{"name": "v", "mountPath": "/files"}]}
    command = ("sh", "-c", "cat /files/hello; touch /files/new || echo read only; sleep 1000")
    cluster.apply(pod("volume", *command, container=container, volumes=[volume]))
    cluster.wait("volume", "condition=Ready")
    eventually(lambda: "read only" in cluster.kubectl("logs", "volume"))
    assert "from the image" in cluster.kubectl("logs", "volume")
    cluster.kubectl("delete", "pod", "volume", "--grace-period=1", timeout())


def test_a_runtime_class_chooses_the_handler(cluster: Cluster) -> None:
    for handler in ("other", "none"):
        kind = {"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "handler": handler}
        cluster.apply(kind | {"metadata": {"name": handler}})
    cluster.apply(pod("classy", "sleep", "1000", runtimeClassName="other", **BRIEF))
    cluster.wait("classy", "condition=Ready")
    cluster.apply(pod("lost", "sleep", "1000", runtimeClassName="none", **BRIEF))
    eventually(
        lambda: 'no runtime for "none" is configured' in cluster.kubectl("describe", "pod", "lost"),
    )
    cluster.kubectl("delete", "pod", "classy", "lost", timeout())


def test_image_pull_failures_have_upstream_reasons(cluster: Cluster) -> None:
    never = {"image": "raykube.test/nothing:1", "imagePullPolicy": "Never"}
    away = {"image": "127.0.0.1:9/nothing:1"}
    cluster.apply(pod("never", "true", container=never), pod("away", "true", container=away))
    listed = lambda: cluster.kubectl("get", "pods")  # noqa: E731
    eventually(lambda: "ErrImageNeverPull" in listed())
    eventually(lambda: "ImagePullBackOff" in listed())
    cluster.kubectl("delete", "pod", "never", "away", timeout())


@pytest.mark.needs("docker-registry")
def test_a_private_image_requires_the_pull_secret(cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / "root" / "bin").mkdir(parents=True)
    shutil.copy("/bin/busybox", tmp_path / "root" / "bin" / "sleep")
    store, run = ImageStore(str(tmp_path / "store")), {"Cmd": ["/bin/sleep", "1000"]}
    from_root(store, str(tmp_path / "root"), architecture(), parse("box:1"), run)
    with docker_registry(tmp_path / "registry", password=True) as registry:
        registry.push(Path(store.folder), "team/box", "1")
        login = ("--docker-username", USER, "--docker-password", PASSWORD)
        where = ("--docker-server", registry.address)
        cluster.kubectl("create", "secret", "docker-registry", "pull", *login, *where)
        container = {"image": f"{registry.address}/team/box:1", "imagePullPolicy": "IfNotPresent"}
        owner, stranger = (
            pod(name, container=container, **BRIEF) for name in ("owner", "stranger")
        )
        for each in (owner, stranger):
            del each["spec"]["containers"][0]["command"]
        owner["spec"]["imagePullSecrets"] = [{"name": "pull"}]
        cluster.apply(owner)
        cluster.wait("owner", "condition=Ready")
        cluster.apply(stranger)
        eventually(lambda: "ErrImagePull" in cluster.kubectl("describe", "pod", "stranger"))
        cluster.kubectl("delete", "pod", "owner", "stranger", timeout())


def test_a_container_over_its_memory_limit_is_reported_as_oom_killed(cluster: Cluster) -> None:
    limits = {"resources": {"limits": {"memory": "16Mi"}}}
    cluster.apply(pod("greedy", "tail", "/dev/zero", container=limits, restartPolicy="Never"))
    cluster.wait("greedy", "jsonpath={.status.phase}=Failed")
    ended = cluster.get("pod", "greedy")["status"]["containerStatuses"][0]["state"]["terminated"]
    assert (ended["reason"], ended["exitCode"]) == ("OOMKilled", 137)
    cluster.kubectl("delete", "pod", "greedy", timeout())


def test_pods_keep_running_while_containerd_is_down(
    cluster: Cluster, box: str, containerd: Containerd
) -> None:
    before = cluster.get("pod", box)["status"]["containerStatuses"][0]["containerID"]
    containerd.kill()
    try:
        node = ("node/node-1", timeout())
        cluster.kubectl("wait", "--for=condition=Ready=false", *node)
        assert "container runtime is down" in cluster.kubectl("describe", "node", "node-1")
    finally:
        containerd.start()
    cluster.kubectl("wait", "--for=condition=Ready", *node)
    assert run(cluster, "exec", box, "--", "true")[0] == 0
    after = cluster.get("pod", box)["status"]["containerStatuses"][0]
    assert (after["containerID"], after["restartCount"]) == (before, 0)


@pytest.mark.more
def test_a_pod_gets_the_devices_of_its_claim(cluster: Cluster) -> None:
    """This containerd does not know CDI."""
    node = Path(cluster.data_dir)
    driver = DraDriver(node, node.parent / "cdi", lambda name: {"a": f"{name}-0"})
    driver.start()
    try:
        used = {"resources": {"claims": [{"name": "c"}]}}
        wanted = [{"name": "c", "resourceClaimName": "gpu"}]
        user = pod("user", "sh", "-c", "env; sleep 1000", container=used, resourceClaims=wanted)
        cluster.apply(claim("gpu"), user)
        allocate(cluster, "gpu", "user")
        cluster.wait("user", "condition=Ready")
        eventually(lambda: "gpu_a=gpu-0" in cluster.kubectl("logs", "user").split())
        cluster.kubectl("delete", "pod", "user", "--grace-period=1", timeout())
        assert not driver.prepared
    finally:
        driver.stop()
