"""The steps that test_guests.py runs in a guest: `steps.py STEP[=ARGUMENT...]...`."""

from __future__ import annotations

import subprocess
import sys
import tempfile
from pathlib import Path

import raykube
from cluster.machinery.meta import Object

IMAGE = "hello:1"
WAIT_S = 900
IDLE = ["busybox", "sleep", "inf"]
WGET = "busybox timeout 10 busybox wget -qO-"  # The option -T crashes Debian's static BusyBox.


def deploy(kube: raykube.Cluster) -> None:
    """Run the tutorial's image."""
    with tempfile.TemporaryDirectory() as root:
        subprocess.run(["sh", "examples/hello/build.sh", "1", root], check=True)
        Path(root).chmod(0o755)
        subprocess.run(["raykube", "images", "load", root, "--as", IMAGE], check=True)
    kube.apply("examples/hello/hello.yaml")


def fetch_page(kube: raykube.Cluster) -> None:
    """Fetch the page from a pod on each node, by the Service's name and by all addresses."""
    kube.patch("service", "hello", {"spec": {"ipFamilyPolicy": "PreferDualStack"}})
    kube.wait_ready("deployment", "hello", timeout_s=WAIT_S)
    addresses = kube.get("service", "hello")["spec"]["clusterIPs"]
    for node in kube.list("nodes"):
        spec = {"nodeName": node["metadata"]["name"]}
        with kube.run(IMAGE, IDLE, spec=spec, timeout_s=WAIT_S) as pod:
            pod.exec(["busybox", "chown", "0:42", "/www/index.html"], check=True)
            for address in ("hello", *addresses):
                host = f"[{address}]" if ":" in address else address
                script = f"until {WGET} http://{host}:8080; do busybox sleep 1; done"
                page = pod.exec(["busybox", "sh", "-c", script], timeout_s=WAIT_S).stdout
                assert page == b"Hello from version 1\n", page
                print(f"{spec['nodeName']} has fetched the page from {host}")


def move_servers(kube: raykube.Cluster, node: str) -> None:
    """Leave all of the Service's endpoints on one node, so that other nodes must reach that one."""
    pod_spec = {"nodeSelector": {"kubernetes.io/hostname": node}}
    kube.patch("deployment", "hello", {"spec": {"replicas": 1, "template": {"spec": pod_spec}}})
    kube.wait_ready("deployment", "hello", timeout_s=WAIT_S)
    for pod in kube.list("pods", selector="app=hello"):
        if pod["spec"].get("nodeName") != node:
            kube.wait_gone("pod", pod["metadata"]["name"], timeout_s=WAIT_S)


def wait_for_boot(kube: raykube.Cluster, node: str, boot_id: str) -> None:
    """Wait until the node is ready on the kernel with this boot ID."""

    def is_back(current: Object) -> bool:
        status = current["status"]
        conditions = {each["type"]: each["status"] for each in status["conditions"]}
        return bool(status["nodeInfo"]["bootID"] == boot_id and conditions["Ready"] == "True")

    kube.wait("node", node, is_back, timeout_s=WAIT_S)


def show_memory_limit(kube: raykube.Cluster) -> None:
    command = ["node", "-p", "process.constrainedMemory()"]
    with kube.run("node", command, memory="256Mi", timeout_s=WAIT_S) as pod:  # The host's files.
        assert pod.wait(WAIT_S) == 0
        print(f"Node.js sees {pod.logs()}")


if __name__ == "__main__":
    cluster = raykube.connect()
    for step in sys.argv[1:]:
        name, *arguments = step.split("=")
        globals()[name](cluster, *arguments)
