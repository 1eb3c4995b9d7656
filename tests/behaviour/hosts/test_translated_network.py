"""Every kind of client reaches pods that have no network namespaces."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

import pytest
from patience import eventually, seconds
from profile_hosts import login, profile_hosts
from ray_machines import Machine, ready_nodes

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.more,
    pytest.mark.timeout(900),
    pytest.mark.needs("host-profiles"),
]

MANIFEST = Path(__file__).with_name("scenario") / "translated.yaml"
PAGE = "nginx in web"
ON_RAY = ("--ray-address=auto", "--nodes=2")
ADDRESS = "import raykube; print(*raykube.connect().service_address('web'), sep=':')"


def up(user: Machine, *options: str) -> None:
    user.raykube("up", "--members=1", f"--wait={seconds(120):.0f}s", *options)


def expect(user: Machine, script: str, expected: str = PAGE) -> None:
    def prints_expected_text() -> bool:
        assert expected in user.tried("sh", "-c", f"exec 2>&1; {script}").stdout
        return True

    eventually(prints_expected_text, script, 60)


def get(user: Machine, name: str) -> Any:
    return json.loads(user.kubectl("get", name, "-o", "json"))


@pytest.mark.needs("haproxy")
@pytest.mark.parametrize("count", [1, 2])
def test_clients_reach_translated_pods(count: int) -> None:
    with profile_hosts("restricted", count, ray=count > 1) as hosts:
        user = login(hosts)
        place = ON_RAY if count > 1 else ["--nodes=2"]
        up(user, *place, "--pod-network=translated", "--publish=8080:80", "--publish=8081:81")
        manifest = hosts.shared / "manifest.yaml"
        kubectl = Path(shutil.which("kubectl") or "").resolve()
        manifest.write_text(MANIFEST.read_text().replace("KUBECTL", str(kubectl)))
        user.kubectl("apply", "-f", str(manifest))
        user.kubectl("wait", "--for=condition=Ready", "pods", "--all", f"--timeout={seconds(90)}s")
        client, pod_ip = "kubectl exec client --", get(user, "pod/web")["status"]["podIP"]
        for host in ("web", "web.headless", pod_ip):
            expect(user, f"{client} wget -qO- http://{host}")
        expect(user, f"{client} /kubectl get --raw /version", "gitVersion")
        go = "env GODEBUG=netdns=go /kubectl --server=http://web get --raw /"
        expect(user, f"{client} {go}")
        expect(user, f"{client} wget -O- http://registry.test:443", "400 Bad Request")
        for address in ["localhost:80", *[hosts.ray_address] * (count > 1)]:
            expect(user, f"{client} wget -O- http://{address}", "Connection refused")

        for kind in ("pods", "services"):
            expect(user, f"kubectl get --raw /api/v1/namespaces/default/{kind}/web:80/proxy/")
        node_ip = get(user, "pod/client")["status"]["hostIP"]
        alias = user.run("python", "-c", ADDRESS).strip()
        for address in (alias, f"{node_ip}:30080", "localhost:8080", "localhost:8081"):
            expect(user, f"curl -sS {address}")
        retried = "curl -sS --retry 5 --retry-connrefused localhost:8082"
        expect(user, f"kubectl port-forward web 8082:80 & {retried}; kill $!")

        for node in ready_nodes(user):
            user.raykube("kill", node)
        expect(user, f"{client} wget -qO- http://web")
        expect(user, f"curl -sS {alias}")
        assert get(user, "pod/web")["status"]["containerStatuses"][0]["restartCount"] == 0
        user.raykube("chaos", "run", str(MANIFEST.with_name("translated_experiment.yaml")))
        user.raykube("down")


def test_pods_on_the_hosts_network_are_not_confused_with_local_listeners() -> None:
    with profile_hosts("user-single-id") as hosts:
        user = login(hosts)
        up(user, *ON_RAY, "--pod-network=host")
        for name, node in (("other", "node-0"), ("web", "node-1")):
            serve = f"echo nginx in {name} >/tmp/index.html; exec busybox httpd -f -p 8000 -h /tmp"
            pin = json.dumps({"spec": {"nodeName": node}})
            user.kubectl("run", name, "--image=redis:7-alpine", f"--overrides={pin}", "--command",
                         "--", "sh", "-c", serve)  # fmt: skip
        user.kubectl("expose", "pod", "web", "--port=6379", "--target-port=8000")
        expect(user, "curl -sS localhost:8000", "nginx in other")
        expect(user, f"curl -sS {user.run('python', '-c', ADDRESS)}")
        expect(user, "kubectl get --raw /api/v1/namespaces/default/pods/web:8000/proxy/")
        user.raykube("down")
