"""What a person waits for: pods, rollouts, Jobs, exec, port-forward and logs, through kubectl.

usage: scripts/bench everyday [--peer KUBECONFIG] [--rounds 3] [--scale 1.0] [--save-image FILE]

--peer is a cluster on this host with one real node, whose container runtime has the image of
--save-image: scripts/with-peer node sh -c 'scripts/bench everyday --peer $PEER'

The clusters take turns, and the results are medians. CPU time is that of the whole host, so it
includes kubectl, the containers and the idle cluster.
"""

from __future__ import annotations

import argparse
import contextlib
import http.client
import json
import os
import re
import statistics
import subprocess
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import image_archives
from figures import tell
from whole import host_cpu_s, whole

from cluster.machinery.meta import Object

IMAGE = "bench.test/busybox:1"
IDLE = "trap exit TERM; sleep 3600 & wait"
TIMEOUT = "--timeout=600s"
SETTLE_S = 2.0


class Namespace:
    def __init__(self, kubeconfig: str, name: str) -> None:
        self.name = name
        self._command = ["kubectl", f"--kubeconfig={kubeconfig}", f"--namespace={name}"]

    def kubectl(self, *words: str, stdin: bytes = b"") -> bytes:
        return subprocess.check_output([*self._command, *words], input=stdin)

    def create(self, api_version: str, kind: str, name: str, spec: Object) -> None:
        obj = {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec}
        self.kubectl("create", "--filename=-", stdin=json.dumps(obj).encode())

    @contextlib.contextmanager
    def forwarded(self, pod: str, port: int) -> Iterator[int]:
        """Run `kubectl port-forward`, and provide its local port."""
        command = [*self._command, "port-forward", "--address=127.0.0.1", pod, f":{port}"]
        # kubectl prints a line for each connection, which nothing reads.
        with subprocess.Popen(command, stdout=subprocess.PIPE, pipesize=1 << 20) as process:
            try:
                yield int(re.findall(rb":(\d+) ->", process.stdout.readline())[0])
            finally:
                process.kill()

    def run_to_completion(self, name: str, script: str) -> None:
        self.create("v1", "Pod", name, pod_spec(script, "Never"))
        self.kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", f"pod/{name}", TIMEOUT)


def pod_spec(script: str, restart: str = "Always") -> Object:
    container = {"name": "main", "image": IMAGE, "command": ["sh", "-c", script]}
    return {"containers": [container | {"imagePullPolicy": "Never"}], "restartPolicy": restart}


def fetch_page(port: int) -> None:
    """Read a page up to its Content-Length, because containerd delays the stream's end by 1 s."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
        connection.request("GET", "/hostname")
        response = connection.getresponse()
        assert response.status == 200
        assert response.length
        response.read()


def steps(namespace: Namespace, scale: float) -> Iterator[str]:
    """Run the steps, and yield the name of each one after it, or "" after a preparation."""
    kubectl = namespace.kubectl
    replicas, completions, execs, megabytes, written, read = (
        max(1, round(count * scale)) for count in (30, 40, 20, 200, 1_000_000, 150_000)
    )
    kubectl("create", "namespace", namespace.name)
    kubectl("wait", "--for=create", "serviceaccount/default", TIMEOUT)
    # containerd can drop the end of the output if the container exits at once.
    namespace.run_to_completion("read", f"seq {read}; sleep 3")
    yield ""
    namespace.create("v1", "Pod", "one", pod_spec(IDLE))
    kubectl("wait", "--for=condition=Ready", "pod/one", TIMEOUT)
    yield "one pod ready"
    for _ in range(execs):
        kubectl("exec", "one", "--", "true")
    yield f"{execs} execs"
    script = f"dd if=/dev/zero bs=1000000 count={megabytes} 2>/dev/null"
    assert len(kubectl("exec", "one", "--", "sh", "-c", script)) == megabytes * 10**6
    yield f"{megabytes} MB out of exec"
    kubectl("exec", "one", "--", "busybox", "httpd", "-p", "8080", "-h", "/etc")
    connections = max(1, round(200 * scale))
    with namespace.forwarded("one", 8080) as port:
        yield ""
        for _ in range(connections):
            fetch_page(port)
        yield f"{connections} connections through port-forward"
    namespace.run_to_completion("write", f"seq {written}")
    yield f"write {written:,} log lines"
    assert kubectl("logs", "read").count(b"\n") == read
    yield f"read {read:,} log lines"
    template = {"spec": pod_spec("true", "Never")}
    spec = {"completions": completions, "parallelism": 8, "template": template}
    namespace.create("batch/v1", "Job", "job", spec)
    kubectl("wait", "--for=condition=Complete", "job/job", TIMEOUT)
    yield f"Job of {completions} pods, 8 at once"
    template = {"metadata": {"labels": {"app": "web"}}, "spec": pod_spec(IDLE)}
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": "web"}}, "template": template}
    namespace.create("apps/v1", "Deployment", "web", spec)
    kubectl("rollout", "status", "deployment/web", TIMEOUT)
    yield f"{replicas} replicas ready"
    kubectl("rollout", "restart", "deployment/web")
    kubectl("rollout", "status", "deployment/web", TIMEOUT)
    yield f"rolling restart of {replicas} replicas"
    kubectl("delete", "namespace", namespace.name, TIMEOUT)
    yield "delete the namespace"


def measure(namespace: Namespace, scale: float) -> Iterator[tuple[str, float]]:
    began_s, used_s = time.perf_counter(), host_cpu_s()
    for name in steps(namespace, scale):
        if name:
            yield name, time.perf_counter() - began_s
            yield f"CPU time: {name}", host_cpu_s() - used_s
        time.sleep(SETTLE_S)
        began_s, used_s = time.perf_counter(), host_cpu_s()


def main() -> None:
    parser = argparse.ArgumentParser(usage=(__doc__ or "").partition("usage: ")[2])
    parser.add_argument("--peer")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1.0)
    parser.add_argument("--save-image", type=Path)
    options = parser.parse_args()
    if options.save_image:
        image_archives.busybox(options.save_image, IMAGE)
        return
    results = defaultdict[str, tuple[list[float], list[float]]](lambda: ([], []))
    with whole("--nodes=1", "--host-files=never") as cluster:
        archive = image_archives.busybox(Path(cluster.kubeconfig).with_name("image.tar"), IMAGE)
        cluster.raykube("images", "load", str(archive))
        for number in range(options.rounds):
            for side, kubeconfig in enumerate(filter(None, [cluster.kubeconfig, options.peer])):
                namespace = Namespace(kubeconfig, f"everyday-{os.getpid()}-{number}")
                for name, seconds in measure(namespace, options.scale):
                    results[name][side].append(seconds)
    for name, (own, peer) in results.items():
        tell(name, "s", statistics.median(own), statistics.median(peer) if peer else None)


if __name__ == "__main__":
    main()
