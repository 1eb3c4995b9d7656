"""Samples requests and creates their spans."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from actors.seams import Seams
from cluster.apiserver.authn.user import User
from cluster.apiserver.routing import Target
from cluster.apiserver.tracing import context
from cluster.apiserver.tracing.context import TraceContext
from cluster.http.messages import Request

TRUSTED = frozenset({"system:masters", "system:monitoring"})
"""Only members of these groups can force a request to be sampled."""
MILLION = 1_000_000


@dataclass(frozen=True, slots=True)
class TracedRequest:
    """The tracing state of a request in progress.

    `own` is the request's span context, or None if the request is not sampled. `parent` is the
    caller's span in the same trace. `link` is the trace context that an untrusted client sent.
    """

    own: TraceContext | None = None
    parent: TraceContext | None = None
    link: TraceContext | None = None
    start_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Span:
    """The span of a completed request."""

    context: TraceContext
    begun: TracedRequest
    end_s: float
    name: str
    attributes: dict[str, str | int]


class Tracer:
    """Creates spans for requests and passes them to the `record` callback.

    If `record` is None, the tracer only propagates trace contexts. `per_million` is the sampling
    rate for requests that are not yet part of a trace.
    """

    def __init__(
        self, seams: Seams, record: Callable[[Span], None] | None = None, per_million: int = 0
    ) -> None:
        self._seams, self._record, self._per_million = seams, record, per_million

    def begin(self, request: Request, user: User, started_s: float) -> TracedRequest | None:
        """Start tracing a request. `started_s` is its start time on the monotonic clock.

        Pass the result to `end`, unless it is None.
        """
        header = request.headers.get(context.HEADER, "")
        if not header and self._record is None:
            return None
        told = context.parse(header)
        if self._record is None:
            context.enter(told)
            return TracedRequest()
        trusted = not TRUSTED.isdisjoint(user.groups)
        own = self._context(told if trusted else None)
        context.enter(own)
        if not own.sampled:
            return TracedRequest()
        clock = self._seams.clock
        start_s = clock.wall() - (clock.now() - started_s)
        return TracedRequest(own, told if trusted else None, None if trusted else told, start_s)

    def _context(self, parent: TraceContext | None) -> TraceContext:
        random = self._seams.randomness
        span_id = random.randbytes(8).hex()
        if parent is not None:
            return TraceContext(parent.trace_id, span_id, parent.sampled)
        sampled = random.random() * MILLION < self._per_million
        return TraceContext(random.randbytes(16).hex(), span_id, sampled)

    def end(self, begun: TracedRequest, request: Request, target: Target | None, code: int) -> None:
        """Finish the span when the response is complete or its stream has begun."""
        context.enter(None)
        if begun.own is None or self._record is None:
            return
        name, now_s = name_of(request.method, target), self._seams.clock.wall()
        self._record(Span(begun.own, begun, now_s, name, _attributes(request, code)))


def _attributes(request: Request, code: int) -> dict[str, str | int]:
    query = f"?{request.raw_query}" if request.raw_query else ""
    found: dict[str, str | int] = {
        "http.method": request.method,
        "http.target": request.path + query,
        "http.status_code": code,
        "user_agent.original": request.headers.get("user-agent", ""),
    }
    return found | ({"audit-id": request.audit.id} if request.audit is not None else {})


def name_of(method: str, target: Target | None) -> str:
    """Return the span name. It omits object names, so that spans can be aggregated."""
    if target is None:
        return method
    start = f"/apis/{target.group}" if target.group else "/api"
    place = "/namespaces/{:namespace}" if target.namespace else ""
    name = "/{:name}" if target.name else ""
    below = f"/{target.subresource}" if target.subresource else ""
    return f"{method} {start}/{target.version}{place}/{target.plural}{name}{below}"
