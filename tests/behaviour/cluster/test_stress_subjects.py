"""`raykube stress` measures the user's operator and application on a real cluster."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import rate_limited
from cluster_commands import Cluster
from patience import timeout


@pytest.fixture(scope="module")
def result(
    cluster: Cluster, module_namespace: str, tmp_path_factory: pytest.TempPathFactory
) -> dict[str, Any]:
    """Return the result of one run against a correct operator and a correct application."""
    namespace = module_namespace
    cluster.kubectl("create", "-n", namespace, "-f-", stdin=rate_limited.server(1000))
    cluster.kubectl("rollout", "status", "-n", namespace, "deployment/web", timeout())
    definition = {"name": "crd", "template": json.dumps(rate_limited.DEFINITION)}
    http = {"url": f"http://web.{namespace}.svc:8080/", "contains": "ok"}
    web = {"name": "web", "http": http, "requestsPerSecond": 20, "p99": "20s", "timeout": "25s"}
    profile = rate_limited.profile_option(
        tmp_path_factory.mktemp("stress") / "profile.yaml",
        objects=[definition | {"churnPerSecond": 0}, rate_limited.FOOS | {"churnPerSecond": 5}],
        operator={"command": rate_limited.operator(1000)},
        traffic=[web | {"generators": 2}],
    )
    done = cluster.raykube("stress", profile, "--duration=3s", "-o", "json", check=False)
    assert done.stdout, done.stderr
    return json.loads(done.stdout)


def test_an_operator_and_an_application_are_judged(result: dict[str, Any]) -> None:
    assert (result["verdict"], result["reasons"]) == ("Passed", [])
    assert result["judged"] == ["application", "operator", "raykube"]
    foos, requests = result["subjects"]
    assert (foos["readyObjects"], requests["requests"]) == (foos["objects"], 60)


def test_the_usage_of_both_is_measured(result: dict[str, Any]) -> None:
    assert result["figures"]["operatorRequestsPerObject"] == pytest.approx(1, abs=0.3)
    measured = {each["of"] for each in result["usage"]["subjects"] if each["megabytes"]}
    assert measured == {"operator", "web"}


@pytest.mark.usefixtures("result")
def test_a_run_deletes_its_namespace(cluster: Cluster) -> None:
    assert "namespace/stress\n" not in cluster.out("get", "namespaces", "-o", "name")


def test_a_baseline_with_another_load_is_refused(cluster: Cluster, result: dict[str, Any]) -> None:
    refused = cluster.raykube("stress", "--baseline", result["run"], check=False)
    assert (refused.returncode, "its load differs" in refused.stderr) == (2, True)


def test_the_replica_that_causes_the_errors_is_named(
    cluster: Cluster, namespace: str, tmp_path: Path
) -> None:
    healthy = rate_limited.server(1000)
    broken = json.loads(healthy.replace("200 OK", "500 Error"))["items"][0]
    broken["metadata"]["name"] = "broken"
    broken["spec"]["selector"]["matchLabels"]["track"] = "broken"
    broken["spec"]["template"]["metadata"]["labels"]["track"] = "broken"
    for name, manifest in (("web", healthy), ("broken", json.dumps(broken))):
        cluster.kubectl("create", "-n", namespace, "-f-", stdin=manifest)
        cluster.kubectl("rollout", "status", "-n", namespace, f"deployment/{name}", timeout())
    # The Service's connections go to random pods, and each pod must get at least one.
    web = {"name": "web", "requestsPerSecond": 40, "p99": "20s", "timeout": "25s", "generators": 2}
    web["http"] = {"url": f"http://web.{namespace}.svc:8080/"}
    profile = rate_limited.profile_option(tmp_path / "profile.yaml", traffic=[web])
    report = tmp_path / "report.html"
    options = "--duration=2s", f"--report={report}", "-o", "json"
    done = cluster.raykube("stress", profile, *options, check=False)
    assert done.stdout, done.stderr
    result = json.loads(done.stdout)
    assert result["verdict"] == "Failed", result["reasons"]
    assert "1 of 2 pods failed requests: broken-" in result["reasons"][0]
    assert "Errors by pod" in report.read_text()
