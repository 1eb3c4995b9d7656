"""Workloads whose pods are real processes."""

from __future__ import annotations

import json
from typing import Any

from patience import timeout

WORKLOADS: list[dict[str, Any]] = [
    {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {"name": "count"},
        "spec": {
            "completions": 3,
            "parallelism": 2,
            "completionMode": "Indexed",
            "template": {
                "spec": {
                    "restartPolicy": "Never",
                    "containers": [
                        {
                            "name": "c",
                            "image": "none",
                            "command": ["sh", "-c", "echo index $JOB_COMPLETION_INDEX"],
                        }
                    ],
                }
            },
        },
    },
    {
        "apiVersion": "apps/v1",
        "kind": "DaemonSet",
        "metadata": {"name": "agent"},
        "spec": {
            "selector": {"matchLabels": {"app": "agent"}},
            "template": {
                "metadata": {"labels": {"app": "agent"}},
                "spec": {
                    "containers": [{"name": "c", "image": "none", "command": ["sleep", "1000"]}],
                    "terminationGracePeriodSeconds": 1,
                },
            },
        },
    },
]


def test_a_job_completes_and_a_daemon_set_runs_on_every_node(cluster: Any, namespace: str) -> None:
    manifest = cluster.folder / f"{namespace}.json"
    manifest.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": WORKLOADS}))
    cluster.kubectl("-n", namespace, "create", "-f", str(manifest))
    cluster.kubectl("-n", namespace, "rollout", "status", "daemonset/agent", timeout())
    wait = ("wait", "job/count", "--for=condition=complete", timeout())
    cluster.kubectl("-n", namespace, *wait)
    found = json.loads(cluster.kubectl("-n", namespace, "get", "pods", "-o", "json").stdout)
    daemons = [p for p in found["items"] if p["metadata"]["labels"].get("app") == "agent"]
    nodes = json.loads(cluster.kubectl("get", "nodes", "-o", "json").stdout)["items"]
    names = sorted(node["metadata"]["name"] for node in nodes)
    assert sorted(pod["spec"]["nodeName"] for pod in daemons) == names
    logs = cluster.kubectl("-n", namespace, "logs", "-l", "job-name=count").stdout
    assert sorted(logs.split("\n")) == ["", "index 0", "index 1", "index 2"]


ASK = """
import ssl, sys, urllib.request
tls = ssl.create_default_context(cafile="/var/run/secrets/kubernetes.io/serviceaccount/ca.crt")
print(urllib.request.urlopen(sys.argv[1], context=tls).read().decode())
"""


def test_a_pod_reaches_the_api_server_at_its_endpoint_as_monitoring_does(
    cluster: Any, namespace: str
) -> None:
    found = cluster.get("-n", "default", "endpointslice", "kubernetes")
    (address,), port = found["endpoints"][0]["addresses"], found["ports"][0]["port"]
    run = ("run", "ask", "--image=none", "--restart=Never", "--command")
    asking = ("--", "python3", "-c", ASK, f"https://{address}:{port}/livez")
    cluster.kubectl("-n", namespace, *run, *asking)
    wait = ("wait", "pod/ask", "--for=jsonpath={.status.phase}=Succeeded", timeout())
    cluster.kubectl("-n", namespace, *wait)
    assert cluster.out("-n", namespace, "logs", "ask").strip() == "ok"
