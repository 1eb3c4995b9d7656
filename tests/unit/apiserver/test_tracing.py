"""The API server propagates traces, and starts them for sampled requests."""

from __future__ import annotations

import json
from collections.abc import Iterator
from concurrent import futures
from pathlib import Path
from typing import Any

import grpc
import pytest
from api_fixture import RunningApi
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2 as otlp
from patience import eventually
from webhook_fixture import WebhookServer

from cluster.apiserver import routing
from cluster.apiserver.tracing import context
from cluster.apiserver.tracing.tracer import name_of

MAPS = "/api/v1/namespaces/default/configmaps"
TRACE, SPAN = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
HEADERS = {"Content-Type": "application/json", "traceparent": f"00-{TRACE}-{SPAN}-01"}


class Traced(WebhookServer):
    """Records the trace context of each call in `traces`."""

    def _handler(self) -> Any:
        self.traces = traces = []  # type: ignore[var-annotated]
        plain: Any = super()._handler()

        class Handler(plain):  # type: ignore[misc]
            def do_POST(self) -> None:
                traces.append(self.headers.get("traceparent"))
                super().do_POST()

        return Handler


def watch_creations(api: Any) -> Traced:
    """A webhook that lets everything pass."""
    hooks = Traced(api.authority)
    hooks.answers["see"] = lambda _: {"allowed": True}
    rule = {"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"]}
    webhook = {
        "name": "see.example.com",
        "clientConfig": hooks.client_config("see"),
        "rules": [{**rule, "resources": ["configmaps"]}],
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
    }
    path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
    assert api.json("POST", path, {"metadata": {"name": "see"}, "webhooks": [webhook]})[0] == 201
    return hooks


def create(api: Any, name: str, headers: dict[str, str]) -> None:
    body = json.dumps({"metadata": {"name": name}}).encode()
    assert api.raw("POST", MAPS, body, headers)[0] == 201


def test_the_trace_context_is_propagated_to_webhooks(tmp_path: Path) -> None:
    api = RunningApi(tmp_path)
    hooks = watch_creations(api)
    create(api, "traced", HEADERS)
    create(api, "plain", {"Content-Type": "application/json"})
    assert hooks.traces == [HEADERS["traceparent"], None]
    hooks.close()
    api.close()


@pytest.fixture
def collected() -> Iterator[tuple[str, list[Any]]]:
    """The address of a collector, and the resources that it is sent."""
    found: list[Any] = []

    def export(request: Any, _: Any) -> Any:
        found.extend(request.resource_spans)
        return otlp.ExportTraceServiceResponse()

    handler = grpc.unary_unary_rpc_method_handler(
        export,
        otlp.ExportTraceServiceRequest.FromString,
        otlp.ExportTraceServiceResponse.SerializeToString,
    )
    service = "opentelemetry.proto.collector.trace.v1.TraceService"
    server = grpc.server(futures.ThreadPoolExecutor(1))
    generic = grpc.method_handlers_generic_handler(service, {"Export": handler})
    server.add_generic_rpc_handlers((generic,))
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    yield f"127.0.0.1:{port}", found
    server.stop(None).wait()


def test_traced_requests_are_exported_as_spans(
    tmp_path: Path, collected: tuple[str, list[Any]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("cluster.apiserver.tracing.exporter.EVERY_S", 0.1)
    endpoint, found = collected
    config = tmp_path / "tracing.yaml"
    head = "apiVersion: apiserver.config.k8s.io/v1\nkind: TracingConfiguration\n"
    config.write_text(f"{head}endpoint: {endpoint}\n")
    api = RunningApi(tmp_path, tracing_config=str(config))
    hooks = watch_creations(api)
    create(api, "not-traced", {"Content-Type": "application/json"})
    tom = api.authority.issue("tom")
    api.raw("GET", MAPS, headers=HEADERS, user=tom)  # he does not decide what is recorded
    create(api, "traced", HEADERS)  # Last, so that a wrongly recorded span is exported first.
    (resource,) = eventually(lambda: found)
    (span,) = resource.scope_spans[0].spans
    assert (span.trace_id.hex(), span.parent_span_id.hex()) == (TRACE, SPAN)
    assert span.name == "POST /api/v1/namespaces/{:namespace}/configmaps"
    told = {each.key: each.value for each in span.attributes}
    assert (told["http.target"].string_value, told["http.status_code"].int_value) == (MAPS, 201)
    assert hooks.traces[-1] == f"00-{TRACE}-{span.span_id.hex()}-01"
    hooks.close()
    api.close()


@pytest.mark.parametrize("header", ["", "x", f"00-{'0' * 32}-{SPAN}-01", f"00-{TRACE}-{SPAN}"])
def test_an_invalid_trace_header_is_ignored(header: str) -> None:
    assert context.parse(header) is None


def test_spans_of_one_kind_have_one_name() -> None:
    path = "/apis/apps/v1/namespaces/a/deployments/b/status"
    target = routing.parse("PUT", path, lambda _: False)
    kind = "/apis/apps/v1/namespaces/{:namespace}/deployments/{:name}/status"
    assert name_of("PUT", target) == f"PUT {kind}"
    assert name_of("GET", None) == "GET"
