"""Sends spans to a collector with OTLP over gRPC. Like upstream, it does not use TLS."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Mapping, Sequence

import grpc

from actors.seams import Seams
from cluster.apiserver.tracing import trace_pb2 as pb
from cluster.apiserver.tracing.tracer import Span

log = logging.getLogger(__name__)

EXPORT = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
MOST, BATCH = 2048, 512
"""Queue limit and batch size. Spans beyond the limit are dropped."""
EVERY_S, TIMEOUT_S = 5.0, 10.0
SERVER = 2
"""OTLP's SPAN_KIND_SERVER."""
ERROR = 2


class Exporter:
    """Queues spans and sends them to the collector from its `run` loop."""

    def __init__(self, endpoint: str, server: str, seams: Seams) -> None:
        """Create an exporter. `server` is the name of this API server."""
        self._endpoint, self._clock = endpoint, seams.clock
        self._about = {"service.name": "apiserver", "service.instance.id": server}
        self._waiting: deque[Span] = deque()
        self._some = asyncio.Event()

    def record(self, span: Span) -> None:
        if len(self._waiting) < MOST:
            self._waiting.append(span)
            self._some.set()

    async def run(self) -> None:
        channel = grpc.aio.insecure_channel(self._endpoint)
        send = channel.unary_unary(
            EXPORT,
            request_serializer=pb.ExportTraceServiceRequest.SerializeToString,
            response_deserializer=pb.ExportTraceServiceResponse.FromString,
        )
        try:
            while True:
                await self._some.wait()
                await self._clock.sleep(EVERY_S if len(self._waiting) < BATCH else 0.0)
                spans = [self._waiting.popleft() for _ in range(min(BATCH, len(self._waiting)))]
                if not self._waiting:
                    self._some.clear()
                try:
                    await send(encode(self._about, spans), timeout=TIMEOUT_S)
                except grpc.aio.AioRpcError as error:
                    told = f"{error.code().name}: {error.details()}"
                    log.warning("dropped %d spans for %s: %s", len(spans), self._endpoint, told)
        finally:
            await channel.close()


def encode(about: Mapping[str, str], spans: Sequence[Span]) -> pb.ExportTraceServiceRequest:
    """Build an OTLP export request from the spans and the resource attributes in `about`."""
    resource = pb.Resource(attributes=_attributes(about))
    scope = pb.ScopeSpans(spans=[_span(span) for span in spans])
    return pb.ExportTraceServiceRequest(
        resource_spans=[pb.ResourceSpans(resource=resource, scope_spans=[scope])]
    )


def _span(span: Span) -> pb.Span:
    begun = span.begun
    links = [begun.link] if begun.link else []
    failed = int(span.attributes["http.status_code"]) >= 500
    return pb.Span(
        trace_id=bytes.fromhex(span.context.trace_id),
        span_id=bytes.fromhex(span.context.span_id),
        parent_span_id=bytes.fromhex(begun.parent.span_id) if begun.parent else b"",
        name=span.name,
        kind=SERVER,
        start_time_unix_nano=int(begun.start_s * 1e9),
        end_time_unix_nano=int(span.end_s * 1e9),
        attributes=_attributes(span.attributes),
        links=[
            pb.Span.Link(trace_id=bytes.fromhex(t.trace_id), span_id=bytes.fromhex(t.span_id))
            for t in links
        ],
        status=pb.Status(code=ERROR if failed else 0),
    )


def _attributes(found: Mapping[str, str | int]) -> list[pb.KeyValue]:
    return [
        pb.KeyValue(
            key=key,
            value=pb.AnyValue(int_value=value)
            if isinstance(value, int)
            else pb.AnyValue(string_value=value),
        )
        for key, value in found.items()
    ]
