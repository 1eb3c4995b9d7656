"""A cluster run by a non-root user who has only Python and the checkout.

The tests share the cluster, and the last test deletes it.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from cluster_commands import OrdinaryCluster, fetch, run, stoppable
from patience import eventually, seconds, timeout

from actors import ports
from capabilities import fixture_needs
from cluster.lifecycle.directory import kubeconfig

pytestmark = pytest.mark.cluster

USER = OrdinaryCluster.USER
ASK_THE_API = """
import json, os, ssl, urllib.request
folder = "/var/run/secrets/kubernetes.io/serviceaccount/"
token = open(folder + "token").read()
tls = ssl.create_default_context(cafile=folder + "ca.crt")
url = "https://kubernetes.default/api/v1"
ask = urllib.request.Request(url, headers={"Authorization": "Bearer " + token})
print(json.load(urllib.request.urlopen(ask, context=tls))["kind"])
print(urllib.request.urlopen("http://web/").status)
"""


def processes_of(home: str) -> list[str]:
    """Return the command lines of all processes that have this home directory."""
    found = []
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if f"HOME={home}".encode() in (folder / "environ").read_bytes().split(b"\0"):
                found.append((folder / "cmdline").read_text(errors="replace"))
    return found


def wait_option() -> str:
    return f"--wait={seconds(120):.0f}s"


@pytest.fixture(scope="module")
@fixture_needs("other-user")
def ordinary() -> Iterator[OrdinaryCluster]:
    """Yield a cluster with the Deployment `web` and its NodePort Service."""
    home = tempfile.mkdtemp(prefix="rk-")
    os.chown(home, USER, USER)
    cluster = OrdinaryCluster("ordinary", home, f"{home}/.kube/config")
    try:
        cluster.raykube("up", "--members=1", "--nodes=1", "--etcd", wait_option())
        serve = ("--", *stoppable("python3 -m http.server 8000"))
        cluster.kubectl("create", "deployment", "web", "--image=host", "--replicas=2", *serve)
        cluster.kubectl("rollout", "status", "deployment/web", timeout())
        service = ("--port=80", "--target-port=8000", "--type=NodePort")
        cluster.kubectl("expose", "deployment", "web", *service)
        yield cluster
    finally:
        cluster.raykube("down", check=False)
        shutil.rmtree(home)


def test_rootless_pods_have_networking_dns_and_api_access(ordinary: OrdinaryCluster) -> None:
    asked = ("exec", "deployment/web", "--", "python3", "-c", ASK_THE_API)
    assert eventually(lambda: ordinary.out(*asked)).split() == ["APIResourceList", "200"]


def test_the_host_reaches_a_node_port(ordinary: OrdinaryCluster) -> None:
    port = ordinary.get("service", "web")["spec"]["ports"][0]["nodePort"]
    assert "Directory listing" in eventually(lambda: fetch(f"http://127.0.0.1:{port}/"))


def test_the_host_reaches_a_load_balancer(ordinary: OrdinaryCluster) -> None:
    outer = ("--name=outer", "--port=8088", "--target-port=8000", "--type=LoadBalancer")
    ordinary.kubectl("expose", "deployment", "web", *outer)
    path = "jsonpath={.status.loadBalancer.ingress[0].ip}"
    address = eventually(lambda: ordinary.out("get", "service", "outer", "-o", path))
    assert "Directory listing" in eventually(lambda: fetch(f"http://{address}:8088/"))


def test_status_shows_the_pids_that_components_have_on_the_host(ordinary: OrdinaryCluster) -> None:
    components = json.loads(ordinary.raykube("status", "-o", "json").stdout)
    assert all(entry["ready"] for entry in components.values())
    for name, entry in components.items():
        assert Path(f"/proc/{entry['pid']}/cmdline").read_text().startswith(f"ray::{name} ")


def test_stop_frees_the_port_of_the_api_and_start_uses_it_again(ordinary: OrdinaryCluster) -> None:
    server = kubeconfig.server_of(Path(ordinary.kubeconfig))
    ordinary.raykube("stop")
    assert ports.is_free("127.0.0.1", int(server.rpartition(":")[2]))
    ordinary.raykube("start", wait_option())
    assert kubeconfig.server_of(Path(ordinary.kubeconfig)) == server
    ordinary.kubectl("rollout", "status", "deployment/web", timeout())


@pytest.mark.needs("etcdctl")
def test_etcdctl_reaches_the_store_from_the_host(ordinary: OrdinaryCluster) -> None:
    script = f". {ordinary.home}/.raykube/ordinary/etcd.env && etcdctl member list"
    assert "store-0" in run(["sh", "-c", script], {**os.environ}, timeout_s=seconds()).stdout


def test_down_leaves_no_file_and_no_process(ordinary: OrdinaryCluster) -> None:
    ordinary.raykube("down")
    assert not Path(ordinary.home, ".raykube").exists()
    assert not Path(ordinary.kubeconfig).exists()
    eventually(lambda: not processes_of(ordinary.home), "the end of all that the user started")
