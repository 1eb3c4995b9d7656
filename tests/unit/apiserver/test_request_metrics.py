"""The request metrics in /metrics."""

from __future__ import annotations

import pytest

from cluster.apiserver import request_labels, routing
from cluster.apiserver.metrics import Metrics
from cluster.apiserver.request_labels import Labels
from cluster.http.messages import Request, parse_query

NS = "/api/v1/namespaces/ns"
PODS = ("", "v1", "pods")


def labels(method: str, url: str, **headers: str) -> Labels:
    path, _, query = url.partition("?")
    sent = {name.replace("_", "-"): value for name, value in headers.items()}
    request = Request(method, path, parse_query(query), sent, b"", None, lambda *_: None)  # type: ignore
    return request_labels.of(request, routing.parse(method, path, request.flag))


@pytest.mark.parametrize(
    ("method", "url", "expected"),
    [
        ("GET", "/api/v1/pods", Labels("LIST", "", *PODS, "", "cluster")),
        ("GET", f"{NS}/pods", Labels("LIST", "", *PODS, "", "namespace")),
        ("GET", f"{NS}/pods?watch=1", Labels("WATCH", "", *PODS, "", "namespace")),
        ("GET", f"{NS}/pods/p", Labels("GET", "", *PODS, "", "resource")),
        ("HEAD", f"{NS}/pods/p", Labels("GET", "", *PODS, "", "resource")),
        ("GET", f"{NS}/pods/p/log", Labels("CONNECT", "", *PODS, "log", "resource")),
        ("POST", f"{NS}/pods?dryRun=All", Labels("POST", "All", *PODS, "", "resource")),
        ("PUT", f"{NS}/pods/p/status", Labels("PUT", "", *PODS, "status", "resource")),
        ("PUT", f"{NS}/pods/p?dryRun=some", Labels("PUT", "invalid", *PODS, "", "resource")),
        ("DELETE", f"{NS}/pods", Labels("DELETE", "", *PODS, "", "namespace")),
        ("GET", "/version", Labels("GET")),
        ("BREW", "/version", Labels("other")),
    ],
)  # fmt: skip
def test_requests_are_classified_as_in_kube_apiserver(
    method: str, url: str, expected: Labels
) -> None:
    assert labels(method, url) == expected


def test_a_server_side_apply_is_not_a_patch() -> None:
    assert labels("PATCH", f"{NS}/pods/p").verb == "PATCH"
    assert labels("PATCH", f"{NS}/pods/p", content_type=request_labels.APPLY).verb == "APPLY"


def test_sli_latency_excludes_waiting_and_dry_runs() -> None:
    metrics = Metrics()
    metrics.observe(labels("POST", f"{NS}/pods"), 201, 2.5, 2.0)
    metrics.observe(labels("POST", f"{NS}/pods?dryRun=All"), 201, 2.5, 2.0)
    lines = metrics.text(()).decode().splitlines()
    whose = (
        'verb="POST",dry_run="",group="",version="v1",resource="pods",subresource="",'
        'scope="resource",component="apiserver"'
    )
    assert 'apiserver_request_duration_seconds_bucket{verb="POST",le="2"} 0' in lines
    assert 'apiserver_request_duration_seconds_sum{verb="POST"} 5' in lines
    assert f'apiserver_request_sli_duration_seconds_bucket{{{whose},le="1"}} 1' in lines
    assert f"apiserver_request_sli_duration_seconds_sum{{{whose}}} 0.5" in lines
    assert not [each for each in lines if "sli" in each and 'dry_run="All"' in each]
