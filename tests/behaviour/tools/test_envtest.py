"""The executables of `raykube envtest`, started and stopped as controller-runtime does it."""

import base64
import contextlib
import http.client
import json
import os
import select
import shlex
import signal
import socket
import ssl
import subprocess
import sys
from pathlib import Path

import pytest
from patience import eventually, seconds

from actors import syscalls
from cluster.lab.envtest import assets
from cluster.pki import Authority

pytestmark = pytest.mark.needs("control-plane", "kubectl")

HOST = "127.0.0.1"
MAPS = "/api/v1/namespaces/default/configmaps"


def reserved_port(stack):
    """A bound socket keeps other tests off the port, and lets a server with SO_REUSEADDR listen."""
    held = stack.enter_context(socket.socket())
    held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    held.bind((HOST, 0))
    return held.getsockname()[1]


class ControlPlane:
    def __init__(self, directory, stack):
        self.directory, self.stack = directory, stack
        self.programs = assets.install(directory / "assets")
        self.etcd_port, self.port = reserved_port(stack), reserved_port(stack)
        self.data_dir = directory / "k8s_test_framework_1"
        self.environment = {k: v for k, v in os.environ.items() if "RAYKUBE_ENVTEST" not in k}
        serving, clients, signer = (Authority.create("envtest") for _ in range(3))
        pairs = {
            "apiserver": serving.issue("localhost", names=(HOST, "localhost")),
            "client-ca": clients.pair,
            "admin": clients.issue("admin", ["system:masters"]),
            "sa-signer": signer.pair,
        }
        for name, pair in pairs.items():
            (directory / f"{name}.crt").write_bytes(pair.certificate)
            (directory / f"{name}.key").write_bytes(pair.key)
        self.anonymous, self.admin = (ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT) for _ in range(2))
        for context in (self.anonymous, self.admin):
            context.load_verify_locations(cadata=serving.pair.certificate.decode())
        self.admin.load_cert_chain(directory / "admin.crt", directory / "admin.key")

    def etcd_command(self):
        url = f"--listen-client-urls=http://{HOST}:{self.etcd_port}"
        return [str(self.programs["etcd"]), url, f"--data-dir={self.data_dir}"]

    def api_command(self, *more):
        return [
            str(self.programs["kube-apiserver"]), f"--etcd-servers=http://{HOST}:{self.etcd_port}",
            f"--cert-dir={self.directory}", f"--bind-address={HOST}", f"--secure-port={self.port}",
            f"--client-ca-file={self.directory}/client-ca.crt", "--authorization-mode=RBAC",
            "--allow-privileged=true", "--disable-admission-plugins=ServiceAccount",
            f"--service-account-key-file={self.directory}/sa-signer.crt",
            f"--service-account-signing-key-file={self.directory}/sa-signer.key", *more,
        ]  # fmt: skip

    def spawn(self, command, **options):
        process = self.stack.enter_context(
            subprocess.Popen(command, env=self.environment, **options)
        )
        self.stack.callback(process.kill)
        return process

    def start_etcd(self, **variables):
        self.environment |= {f"RAYKUBE_ENVTEST_{k}": v for k, v in variables.items()}
        process = self.spawn(self.etcd_command())
        eventually(lambda: self.etcd("GET", "/health")[0] == 200)
        return process

    def start_api(self, *more):
        process = self.spawn(self.api_command(*more))
        eventually(lambda: process.poll() is not None or self.healthy())
        assert process.poll() is None
        return process

    def healthy(self):
        return self.api("GET", "/healthz", tls=self.anonymous)[0] == 200

    def etcd(self, method, path, body=None):
        return request(http.client.HTTPConnection(HOST, self.etcd_port), method, path, body, {})

    def api(self, method, path, body=None, tls=None, **headers):
        connection = http.client.HTTPSConnection(HOST, self.port, context=tls or self.admin)
        return request(connection, method, path, body, headers)

    def create(self, path, name, owners=(), **fields):
        body = {"metadata": {"name": name, "ownerReferences": list(owners)}, **fields}
        code, created = self.api("POST", path, body)
        assert code == 201, created
        return created


def request(connection, method, path, body, headers):
    with contextlib.closing(connection):
        try:
            data = None if body is None else json.dumps(body)
            connection.request(method, path, data, {"Content-Type": "application/json", **headers})
            response = connection.getresponse()
            text = response.read().decode()
        except OSError as error:
            return 0, str(error)
        return response.status, json.loads(text) if text.startswith("{") else text


@pytest.fixture
def plane(tmp_path):
    with contextlib.ExitStack() as stack:
        yield ControlPlane(tmp_path, stack)


def test_the_api_server_follows_the_contract_and_keeps_its_data_when_killed(plane):
    etcd, server = plane.start_etcd(), plane.start_api("--feature-gates=MutatingAdmissionPolicy=0")
    assert plane.api("GET", MAPS, tls=plane.anonymous)[0] == 403
    plane.create("/api/v1/namespaces/default/serviceaccounts", "robot")
    path = "/api/v1/namespaces/default/serviceaccounts/robot/token"
    bearer = {
        "Authorization": f"Bearer {plane.api('POST', path, {'spec': {}})[1]['status']['token']}"
    }
    kept = plane.create(MAPS, "kept")
    assert "_raylet" not in Path(f"/proc/{server.pid}/maps").read_text()
    server.kill()
    server.wait()

    server = plane.start_api()
    assert plane.api("GET", f"{MAPS}/kept") == (200, kept)
    assert "robot" in plane.api("GET", MAPS, tls=plane.anonymous, **bearer)[1]["message"]
    assert "RAYKUBE_ENVTEST_ETCD=real" in plane.etcd("GET", "/version")[1]["error"]
    for process in (server, etcd):
        process.terminate()
        assert process.wait(seconds()) == 0


def test_both_programs_exit_when_the_test_process_is_killed(plane):
    etcd, api = shlex.join(plane.etcd_command()), shlex.join(plane.api_command())
    script = f"{etcd} & echo $!; read ready; {api} & echo $!; wait"
    test = plane.spawn(["sh", "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    eventually(lambda: plane.etcd("GET", "/health")[0] == 200)
    test.stdin.close()
    running = [syscalls.pidfd_open(int(test.stdout.readline())) for _ in range(2)]
    for each in running:
        plane.stack.callback(os.close, each)
    eventually(plane.healthy)
    test.send_signal(signal.SIGKILL)
    eventually(lambda: len(select.select(running, [], [], 0)[0]) == 2)
    assert list(plane.data_dir.iterdir()) == []


def test_the_commands_name_programs_that_respond_to_help(tmp_path):
    command = shlex.join([sys.executable, "-m", "raykube", "envtest"])
    script = f"""set -e
        eval "$({command} env)"
        test "$TEST_ASSET_ETCD" = "$({command} path)/etcd"
        "$TEST_ASSET_KUBE_APISERVER" --help"""
    environment = {**os.environ, "XDG_CACHE_HOME": str(tmp_path / "a b")}
    output = subprocess.check_output(["sh", "-c", script], env=environment, text=True)
    assert "raykube's kube-apiserver" in output


@pytest.mark.more
def test_an_unsupported_gate_and_a_second_server_are_reported(plane):
    plane.start_etcd()
    plane.start_api()
    for flag, message in (
        ("--feature-gates=HPAScaleToZero=true", "HPAScaleToZero=true"),
        ("--v=0", "another API server"),
    ):
        failed = subprocess.run(plane.api_command(flag), capture_output=True, text=True)
        assert (failed.returncode, message in failed.stderr) == (1, True), failed.stderr


@pytest.mark.more
def test_gc_deletes_dependents_and_namespaces_and_nothing_else_runs(plane):
    plane.start_etcd(CONTROLLERS="gc")
    plane.start_api()
    uid = plane.create(MAPS, "owner")["metadata"]["uid"]
    plane.create(
        MAPS, "owned", [{"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid}]
    )
    plane.create("/api/v1/namespaces", "gone")
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    plane.create("/api/v1/namespaces/gone/persistentvolumeclaims", "claim", spec=claim)
    for path in (f"{MAPS}/owner", "/api/v1/namespaces/gone"):
        plane.api("DELETE", path)
    eventually(lambda: plane.api("GET", f"{MAPS}/owned")[0] == 404)
    eventually(lambda: plane.api("GET", "/api/v1/namespaces/gone")[0] == 404)
    assert plane.api("GET", "/api/v1/serviceaccounts")[1]["items"] == []


@pytest.mark.more
def test_all_controllers_run_a_deployment_after_a_kill_of_the_api_server(plane):
    plane.start_etcd(CONTROLLERS="all", NODES="2")
    server = plane.start_api()
    eventually(lambda: plane.api("GET", f"{MAPS}/kube-root-ca.crt")[0] == 200)
    server.kill()
    server.wait()
    plane.start_api()
    assert len(plane.api("GET", "/api/v1/nodes")[1]["items"]) == 2
    pod = {
        "metadata": {"labels": {"a": "b"}},
        "spec": {"containers": [{"name": "c", "image": "i"}]},
    }
    spec = {"replicas": 3, "selector": {"matchLabels": {"a": "b"}}, "template": pod}
    path = "/apis/apps/v1/namespaces/default/deployments"
    plane.create(path, "web", spec=spec)
    eventually(lambda: plane.api("GET", f"{path}/web")[1]["status"].get("readyReplicas") == 3)
    name = plane.api("GET", "/api/v1/pods")[1]["items"][0]["metadata"]["name"]
    assert plane.api("GET", f"/api/v1/namespaces/default/pods/{name}/log")[0] == 200


@pytest.mark.more
def test_faults_fail_the_writes_of_chosen_clients_only(plane):
    plane.start_etcd(FAULT_SEED="1", FAULT_CLIENTS="operator/*")
    plane.start_api()
    body, seen = {"metadata": {"generateName": "m-"}}, {"operator/1": set(), "test/1": set()}

    def failed():
        for agent, codes in seen.items():
            codes.add(plane.api("POST", MAPS, body, **{"User-Agent": agent})[0])
        return seen["operator/1"] - {201, 429}

    eventually(failed)
    assert seen["test/1"] <= {201, 429}


@pytest.mark.more
@pytest.mark.needs("etcd", "etcdctl")
def test_a_real_etcd_shows_the_objects_and_keeps_them_across_its_restart(plane):
    processes = plane.start_etcd(ETCD="real"), plane.start_api()
    plane.create(MAPS, "shown", data={"a": "b"})
    for process in reversed(processes):
        process.terminate()
        assert process.wait(seconds()) == 0
    plane.start_etcd()
    key = base64.b64encode(b"/registry/configmaps/default/shown").decode()
    (found,) = plane.etcd("POST", "/v3/kv/range", {"key": key})[1]["kvs"]
    assert json.loads(base64.b64decode(found["value"]))["data"] == {"a": "b"}
    plane.start_api()
    assert plane.api("GET", f"{MAPS}/shown")[0] == 200
