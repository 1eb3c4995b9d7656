"""JupyterHub, a log collector, Dask and Ansible work on an ordinary user's default cluster."""

from __future__ import annotations

import json
from collections.abc import Iterator

import chart_images
import image_archives
import pytest
from chart_cluster import ChartCluster, chart_cluster
from node_cluster import IDLE
from patience import eventually, seconds

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.more,
    pytest.mark.timeout(1800),
    pytest.mark.needs("host-profiles", "helm", "runc", "charts", "mmdebstrap", "chart-programs"),
]

PLATFORM, PAUSE = "platform:1", "pause:1"
NOTEBOOK_CLIENT = """
import json, requests, websocket
session = requests.Session()
hub, server = "http://proxy-public/hub", "http://proxy-public/user/ada"
session.get(f"{hub}/login")
form = {"username": "ada", "password": "any", "_xsrf": session.cookies["_xsrf"]}
session.post(f"{hub}/login", data=form).raise_for_status()  # This starts the server.
session.params = {"_xsrf": session.cookies["_xsrf"]}
progress = session.get(f"{hub}/api/users/ada/server/progress").text
print(progress)
assert '"ready": true' in progress
token = session.post(f"{hub}/api/users/ada/tokens").json()["token"]
headers = {"Authorization": f"token {token}"}
kernel = requests.post(f"{server}/api/kernels", headers=headers).json()["id"]
url = f"{server}/api/kernels/{kernel}/channels".replace("http", "ws")
channel = websocket.create_connection(url, header=headers)
header = {"msg_id": "1", "msg_type": "execute_request", "session": "1", "version": "5.3"}
code = "import socket; open('saved', 'w').close(); print(socket.gethostname(), 6 * 7)"
request = {"header": header, "parent_header": {}, "metadata": {}, "channel": "shell"}
channel.send(json.dumps(request | {"content": {"code": code, "silent": False}}))
while (message := json.loads(channel.recv()))["msg_type"] not in ("stream", "error"):
    pass
print(message["content"])
"""
DASK_CLIENT = """
import os
from distributed import Client, wait
client = Client("dask-scheduler:8786")
client.wait_for_workers(1)
(worker,) = client.scheduler_info()["workers"].values()
assert worker["memory_limit"] == 500 << 20, worker["memory_limit"]
blocks = client.map(os.urandom, [10 << 20] * 70, pure=False)
wait(blocks)
print(sum(client.gather(client.map(len, blocks))) >> 20, "MiB")
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[ChartCluster]:
    with chart_cluster() as running:
        archive = running.shared / "image.tar"
        names = [*running.images("jupyterhub"), *running.images("dask")]
        schedulers = [name for name in names if "kube-scheduler" in name]
        # No registry packages these two small programs, which only wait.
        waiters = [name for name in names if "/pause:" in name or "image-awaiter" in name]
        others = sorted({*names} - {*schedulers, *waiters})
        running.load(chart_images.platform(archive, [PLATFORM, *others]))
        running.load(chart_images.scheduler(archive, schedulers))
        running.load(chart_images.syslog_ng(archive, running.images("axosyslog")))
        files = image_archives.busybox_files() | {"image-awaiter": b"#!/bin/sh\n"}
        layers = [image_archives.layer(files, applets=True)]
        tags = [PAUSE, *waiters]
        running.load(image_archives.archive(archive, tags, layers, Cmd=["sh", "-c", IDLE]))
        yield running


def _run_client(cluster: ChartCluster, namespace: str, *command: str) -> str:
    """Run a command in a new pod with the platform's image, and return its output."""
    pod = ("-n", namespace, "client")
    cluster.user.kubectl("run", *pod, f"--image={PLATFORM}", "--", "sleep", "infinity")
    cluster.user.kubectl("wait", "pod", *pod, "--for=condition=Ready", f"--timeout={seconds(60)}s")
    return cluster.user.kubectl("exec", *pod, "--", *command)


def test_jupyterhub_starts_a_notebook_with_its_own_scheduler(cluster: ChartCluster) -> None:
    with cluster.installed("jupyterhub", "--wait"):
        output = _run_client(cluster, "jupyterhub", "python", "-c", NOTEBOOK_CLIENT)
        assert "jupyter-ada 42" in output
        notebook = cluster.get("jupyterhub", "pod", "jupyter-ada")
        assert notebook["spec"]["schedulerName"] == "jupyterhub-user-scheduler"


def test_a_collector_ships_a_pods_log_with_its_labels(cluster: ChartCluster) -> None:
    # Only the chart's own build of syslog-ng has this source, which the collector does not use.
    without_otlp = "--set=aggregator.config.sources.axosyslogOtlp.enabled=false"
    with cluster.installed("axosyslog", "--wait", without_otlp):
        options = ("-n", "axosyslog", f"--image={PAUSE}", "--labels=team=platypus")
        script = f"echo order $((6 * 7)) shipped; {IDLE}"
        cluster.user.kubectl("run", "shop", *options, "--", "sh", "-c", script)
        aggregator = ("exec", "-n", "axosyslog", "axosyslog-aggregator-0", "--")
        search = ("grep", "order 42 shipped", "/var/log/syslog")
        record = eventually(lambda: cluster.user.kubectl(*aggregator, *search), "the log arrives")
        assert "platypus" in record


def test_dask_finds_its_memory_limit_and_spills_to_disk(cluster: ChartCluster) -> None:
    # The chart would pass a limit from its values to the worker's command line.
    limits = [{"type": "Container", "default": {"memory": "500Mi"}}]
    limit_range = {"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "memory"}}
    cluster.user.kubectl("create", "namespace", "dask")
    cluster.apply(limit_range | {"spec": {"limits": limits}}, namespace="dask")
    with cluster.installed("dask", "--wait", "--set=worker.replicas=1,jupyter.enabled=false"):
        assert "700 MiB" in _run_client(cluster, "dask", "python", "-c", DASK_CLIENT)
        (worker,) = cluster.get("dask", "pods", "--selector=component=worker")["items"]
        assert "--memory-limit" not in worker["spec"]["containers"][0]["args"]
        assert worker["status"]["containerStatuses"][0]["restartCount"] == 0


def test_ansible_scales_a_deployment(cluster: ChartCluster) -> None:
    role = ("--clusterrole=edit", "--serviceaccount=default:default")
    cluster.user.kubectl("create", "rolebinding", "ansible", *role)
    cluster.user.kubectl("create", "deployment", "web", f"--image={PAUSE}")
    target = {"api_version": "apps/v1", "kind": "Deployment", "namespace": "default", "name": "web"}
    arguments = json.dumps(target | {"replicas": 3, "wait_timeout": int(seconds(60))})
    task = ("-m", "kubernetes.core.k8s_scale", "-a", arguments)
    assert "CHANGED" in _run_client(cluster, "default", "ansible", "localhost", *task)
    eventually(lambda: cluster.get("default", "deployment/web")["status"]["readyReplicas"] == 3)
