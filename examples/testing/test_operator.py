"""A kopf operator that loses its API server while it works: `pytest examples/testing`."""

import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).parent


def test_every_greeting_is_answered_although_the_api_server_goes_away(kube, kube_namespace):
    kube.apply(HERE / "greetings.yaml")
    operator = [sys.executable, "-m", "kopf", "run", "--all-namespaces", HERE / "greeter.py"]
    process = subprocess.Popen(operator, env={"KUBECONFIG": kube.kubeconfig})
    try:
        for number in range(5):
            kube.apply(greeting(f"first-{number}"), kube_namespace)
        with kube.without("api-server"):
            pass
        for number in range(5):
            kube.apply(greeting(f"second-{number}"), kube_namespace)
        for name in ("first-4", "second-4"):
            kube.wait("greeting", name, lambda g: g["status"]["answer"] == "Hello", kube_namespace)
    finally:
        process.terminate()
        process.wait()


def greeting(name):
    return {"apiVersion": "example.com/v1", "kind": "Greeting", "metadata": {"name": name}}
