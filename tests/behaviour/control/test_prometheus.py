"""Cluster metrics in third-party collectors: discovered and scraped, or pushed by the nodes."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
import yaml
from collectors import Prometheus, VictoriaMetrics
from kubelets import kubelet

from actors import tls
from cluster.http.client import Url, fetch

pytestmark = pytest.mark.needs("containers", "kubectl")

EXAMPLE = Path(__file__).parents[3] / "examples" / "prometheus"
IN_POD = "/var/run/secrets/kubernetes.io/serviceaccount"
SERVED = """
import http.server, os
class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"shop_orders_total 42\\n")
http.server.HTTPServer((os.environ["POD_IP"], 8080), Page).serve_forever()
"""


def shop():
    """Build a pod that exposes a custom metric and has the usual scrape annotations."""
    address = {"fieldRef": {"fieldPath": "status.podIP"}}
    container = {
        "name": "shop",
        "image": "none",
        "command": [sys.executable, "-c", SERVED],
        "env": [{"name": "POD_IP", "valueFrom": address}],
        "ports": [{"containerPort": 8080}],
    }
    annotations = {"prometheus.io/scrape": "true"}
    return {
        "metadata": {"name": "shop", "namespace": "default", "annotations": annotations},
        "spec": {"containers": [container], "nodeName": "n1"},
    }


async def account(plane):
    """Create the example's service account and return the paths of its CA and token."""
    await plane.kubectl("apply", "-f", str(EXAMPLE / "reader.yaml"))
    path = plane.folder / "prometheus.token"
    path.write_text(await plane.kubectl("create", "token", "prometheus"))
    return plane.client_config["ca"], str(path)


def discovery(plane, ca, token):
    """Adapt the example's scrape config for use from outside the cluster."""
    text = (EXAMPLE / "prometheus.yml").read_text()
    text = text.replace(f"{IN_POD}/ca.crt", ca).replace(f"{IN_POD}/token", token)
    config = yaml.safe_load(text.replace("15s", "1s"))
    access = {"tls_config": {"ca_file": ca}, "authorization": {"credentials_file": token}}
    for job in config["scrape_configs"]:
        (found,) = job["kubernetes_sd_configs"]
        found |= {"api_server": plane.url, **access}
    return config


@pytest.mark.needs("victoria-metrics")
def test_prometheus_jobs_find_nodes_pods_and_api_servers_and_scrape_all_of_them(control_plane):
    async def test(plane):
        await plane.manager()
        async with kubelet(plane):
            files = await account(plane)
            await plane.client.create("pods", shop())
            async with VictoriaMetrics(plane.folder, discovery(plane, *files)) as found:
                await plane.until(found.answers)

                async def all_up():
                    up = {labels["job"]: value for labels, value in await found.query("up")}
                    return len(up) == 5 and all(up.values())

                await plane.until(all_up)
                for metric, job in {
                    "kubelet_running_pods": "nodes",
                    "container_memory_rss": "containers",
                    "node_cpu_usage_seconds_total": "resources",
                    "apiserver_request_total": "api-servers",
                }.items():
                    assert await found.query(f'count({metric}{{job="{job}"}})'), metric
                assert await found.query('count(container_fs_writes_bytes_total{pod="shop"})')
                ((labels, value),) = await found.query("shop_orders_total")
                assert (labels["pod"], value) == ("shop", 42)

    control_plane(test)


def test_a_kubelet_accepts_only_authenticated_and_authorized_tokens(control_plane):
    async def test(plane):
        async with kubelet(plane) as started:
            _, path = await account(plane)
            context = tls.client_context({"ca": plane.client_config["ca"]})

            async def asked(page, token):
                host, _, port = started.address.rpartition(":")
                given = {"authorization": f"Bearer {token}"} if token else {}
                network = plane.seams.network
                url = Url(True, host, int(port), page)
                sent = fetch(network, url, headers=given.items(), tls=context, keep_bytes=0)
                return (await sent).status

            known = Path(path).read_text()
            assert await asked("/metrics", known) == 200
            assert await asked("/pods", known) == 403
            assert await asked("/metrics", known + "x") == 401
            assert await asked("/metrics", "") == 401

    control_plane(test)


def test_a_kubelet_counts_starts_and_probes_of_its_pods(control_plane):
    pod = shop()
    pod["spec"]["containers"][0] |= {
        "startupProbe": {"exec": {"command": ["true"]}, "periodSeconds": 1},
        "readinessProbe": {"exec": {"command": ["false"]}, "periodSeconds": 1},
    }
    whose = 'container="shop",namespace="default",pod="shop",probe_type='

    async def test(plane):
        await plane.manager()
        async with kubelet(plane):
            uid = (await plane.client.create("pods", pod))["metadata"]["uid"]

            async def told(page="metrics/probes"):
                path = f"/api/v1/nodes/n1/proxy/{page}"
                return (await plane.client.raw("GET", path)).body.decode()

            async def failed():
                labels = f'{whose}"Readiness",pod_uid="{uid}",result="failed"'
                return f"prober_probe_total{{{labels}}} " in await told()

            async def gone():
                return 'pod="shop"' not in await told()

            await plane.until(failed)
            text = await told()
            labels = f'{whose}"Startup",pod_uid="{uid}",result="successful"'
            assert f"prober_probe_total{{{labels}}} 1\n" in text
            assert f'prober_probe_duration_seconds_count{{{whose}"Startup"}} 1\n' in text
            assert f'prober_probe_duration_seconds_count{{{whose}"Readiness"' not in text
            assert "kubelet_pod_start_duration_seconds_count 1\n" in await told("metrics")
            started = '_total{operation_type="start_container"}'
            for sample in (f"{started} 1", f"_errors{started} 0"):
                assert f"kubelet_runtime_operations{sample}\n" in await told("metrics")
            await plane.client.delete("pods", "shop", "default", grace_period_s=0)
            await plane.until(gone)

    control_plane(test)


@pytest.mark.needs("prometheus")
def test_metrics_that_a_node_ships_are_in_prometheus(control_plane):
    async def test(plane):
        receiver = Prometheus(plane.folder)
        url = f"{receiver.url}/api/v1/write"
        wanted = {"url": url, "format": "remote_write", "period_s": 0.5}
        await plane.manager()
        # The kubelet starts before the receiver.
        async with kubelet(plane, ship_metrics=wanted), receiver:
            await plane.client.create("pods", shop())
            await plane.until(receiver.answers)

            async def told():
                return await receiver.query('container_memory_working_set_bytes{container="shop"}')

            ((labels, value),) = await plane.until(told)
            assert value > 1 << 20
            assert (labels["namespace"], labels["pod"], labels["node"]) == ("default", "shop", "n1")
            ((labels, value),) = await receiver.query("container_fs_limit_bytes")
            assert (labels["job"], labels["instance"]) == ("kubelet", "n1")
            assert value > 0

    control_plane(test)
