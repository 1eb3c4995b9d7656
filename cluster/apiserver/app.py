"""The request pipeline: authentication, authorization, dispatch and error handling."""

from __future__ import annotations

import dataclasses
import itertools
import uuid
from collections.abc import Awaitable, Callable, Iterator, Sequence
from email.utils import formatdate
from functools import lru_cache
from typing import Protocol

from cluster.apiserver import bodies, deadlines, errors, pretty, request_labels, routing
from cluster.apiserver.aggregation.aggregation import Aggregation
from cluster.apiserver.authn import impersonation
from cluster.apiserver.authn.user import User
from cluster.apiserver.authz import attributes
from cluster.apiserver.compression import compressed
from cluster.apiserver.context import Call, Context
from cluster.apiserver.fairness import dispatcher
from cluster.apiserver.fairness.dispatcher import FREE, Overloaded, Ticket
from cluster.apiserver.handlers import (
    binding,
    connecting,
    deleting,
    eviction,
    logs,
    patching,
    proxying,
    reading,
    scaling,
    tokens,
    watching,
    writing,
)
from cluster.apiserver.proxying import messages
from cluster.apiserver.routing import Target
from cluster.apiserver.security import Security
from cluster.apiserver.served_resource import ServedResource
from cluster.apiserver.tracing.tracer import Tracer
from cluster.http.messages import UNKNOWN_METHOD, Headers, Request, Response, Stream
from cluster.machinery import fencing, status
from cluster.machinery.apiservices import ApiService
from cluster.machinery.customresources.kind import CustomKind
from cluster.storage import offload

MAX_WARNING_CHARS, MAX_WARNINGS_CHARS = 256, 4096
"""Each warning is truncated to the first length once all together exceed the second."""
Page = Callable[[Request], Response | Awaitable[Response | None] | None]
Handler = Callable[[Call], Awaitable[Response | None]]

HANDLERS: dict[tuple[str, str], Handler] = {
    ("", "get"): reading.get,
    ("", "list"): reading.list_,
    ("", "watch"): watching.watch,
    ("", "create"): writing.create,
    ("", "update"): writing.update,
    ("", "patch"): patching.patch,
    ("", "delete"): deleting.delete,
    ("", "deletecollection"): deleting.delete_collection,
    ("status", "get"): reading.get,
    ("status", "update"): writing.update,
    ("status", "patch"): patching.patch,
    ("scale", "get"): scaling.get,
    ("scale", "update"): scaling.update,
    ("scale", "patch"): scaling.patch,
    ("finalize", "update"): writing.update,
    **{
        (subresource, verb): handler
        for subresource in ("approval", "ephemeralcontainers", "resize")
        for verb, handler in (
            ("get", reading.get),
            ("update", writing.update),
            ("patch", patching.patch),
        )
    },
    ("binding", "create"): binding.bind,
    ("eviction", "create"): eviction.evict,
    ("log", "get"): logs.logs,
    ("token", "create"): tokens.request,
    **{
        (subresource, verb): handler
        for subresource, handler in (
            ("attach", connecting.attach),
            ("exec", connecting.execute),
            ("portforward", connecting.port_forward),
        )
        for verb in ("get", "create")
    },
}
CONNECTS = frozenset({"attach", "exec", "portforward", "proxy"})
"""The subresources that proxy a connection. They may run for hours and have no timeout."""
STREAMING = frozenset({("", "watch"), ("log", "get")})
CONNECTED = CONNECTS | {"log"}
"""The subresources with long-running responses, on any server."""
ON_COLLECTIONS = frozenset({"list", "create", "deletecollection"})
BINDINGS = "v1/bindings"
PODS = "v1/pods"
DESCRIPTIONS = ("/api", "/openapi")
"""The discovery and OpenAPI paths."""
ALWAYS = ("/livez", "/readyz", "/healthz", "/metrics", "/version")
"""The paths that are served before the caches have synced."""


class VirtualResource(Protocol):
    """A virtual resource, such as a review, whose response is computed and never stored."""

    def has(self, target: Target) -> bool: ...

    async def answer(self, request: Request, target: Target, user: User) -> Response: ...


class App:
    """The API server's request handler.

    `pages` are the handlers for non-resource paths, and each returns None for a path that it does
    not serve. `questions` are the virtual resources, such as TokenReview.
    """

    def __init__(
        self,
        context: Context,
        security: Security,
        pages: Sequence[Page],
        questions: Sequence[VirtualResource],
        aggregation: Aggregation,
        tracer: Tracer,
    ) -> None:
        self._context, self._security, self._pages = context, security, tuple(pages)
        self._questions, self._aggregation = tuple(questions), aggregation
        self._tracer = tracer
        prefix = str(uuid.uuid5(uuid.NAMESPACE_OID, repr(context.seams.clock.wall())))[:-12]
        self._request_ids = (f"{prefix}{number:012x}" for number in itertools.count())
        self._deadlines = deadlines.Deadlines(context.seams.clock)

    async def handle(self, request: Request) -> Response | None:
        """Handle a request. Every error becomes a response."""
        with offload.Scope() as scope:
            return await self._handle(request, scope)

    async def _handle(self, request: Request, scope: offload.Scope) -> Response | None:
        clock = self._context.seams.clock
        started_s = clock.now()
        target = routing.parse(request.method, request.path, request.flag)
        request.answer_headers["Date"] = _http_date(int(clock.wall()))
        request.answer_headers["Audit-Id"] = next(self._request_ids)
        request.answer_headers.update(self._security.response_headers)
        gave_up = False
        try:
            response = await self._answer(request, target, scope)
        except Exception as error:
            response = errors.to_response(errors.to_api_error(error), request)
            gave_up = isinstance(error, TimeoutError | Overloaded)
        if request.audit is not None:
            await request.audit.complete(response)
            await request.audit.settled()
        code = response.status if response is not None else 200
        if request.trace is not None:
            self._tracer.end(request.trace, request, target, code)
        self._count(request, target, code, clock.now() - started_s, gave_up)
        if response is None:
            return None
        shown = await pretty.shown(request, response)
        return _finished(request, await compressed(request, shown) if target else shown)

    def _count(
        self, request: Request, target: Target | None, code: int, duration_s: float, gave_up: bool
    ) -> None:
        """Record a request's metrics, unless another server served it."""
        served = self._context.served.get(target.resource_key) if target else None
        if served is None and self._aggregation.forwards(request.path):
            return
        is_known = target is not None and served is not None and self._has(served, target)
        labels = request_labels.of(request, target if is_known else None)
        self._context.metrics.observe(labels, code, duration_s, sum(request.waits_s))
        if gave_up:
            self._context.metrics.terminated(labels, code)

    async def _answer(
        self, request: Request, target: Target | None, scope: offload.Scope
    ) -> Response | None:
        if not self._context.feed.loaded and not request.path.startswith(ALWAYS):
            raise _starting()
        user, asked = await self._authenticate(request, target, scope)
        connects = target is not None and target.subresource in CONNECTS
        ticket = FREE if connects else await self._turn(request, target, asked)
        request.answer_headers.update(ticket.headers)
        try:
            # Authorization takes a seat, so that one flow cannot flood an authorization webhook.
            await self._authorize(request, asked)
            return await self._dispatch(request, target, user, ticket)
        finally:
            ticket.leave()

    async def _turn(
        self, request: Request, target: Target | None, asked: attributes.Attributes
    ) -> Ticket:
        """Wait until API Priority and Fairness admits the request, and record the waiting time.

        Raises Overloaded if the request is rejected.
        """
        clock = self._context.seams.clock
        began_s = clock.now()
        try:
            return await self._security.fairness.enter(asked, self._width(target))
        finally:
            request.waits_s.append(clock.now() - began_s)

    def _width(self, target: Target | None) -> int:
        """Return the number of priority and fairness seats for a request. Long lists take more."""
        if target is None or target.verb not in ("list", "watch", "deletecollection"):
            return 1
        served = self._context.served.get(target.resource_key)
        return 1 if served is None else dispatcher.width(len(served.registry.cache))

    async def _dispatch(
        self, request: Request, target: Target | None, user: User, ticket: Ticket
    ) -> Response | None:
        if request.method == UNKNOWN_METHOD:
            raise _method_not_allowed()
        owner = await self._aggregation.owner(request.path)
        if owner is not None:
            return await self._forward(request, target, user, ticket, owner)
        if target is None:
            if request.path.startswith(DESCRIPTIONS):
                await self._context.catalogue.settled()
            return await self._page(request)
        for each in self._questions:
            if each.has(target):
                allowed_s = deadlines.allowed_s(request)
                answer = _accounted(request, each.answer, request, target, user)
                return await self._deadlines.within(allowed_s, answer)
        return await self._resource(request, target, user, ticket)

    async def _authenticate(
        self, request: Request, target: Target | None, scope: offload.Scope
    ) -> tuple[User, attributes.Attributes]:
        """Authenticate and impersonate. Raises a 401 or 403."""
        security = self._security
        started_s = self._context.seams.clock.now()
        user = await self._identified(request, target)
        request.trace = self._tracer.begin(request, user, started_s)
        scope.user = user.name
        self._context.metrics.count_user(user.name)
        asked = await _attributes(user, request, target)
        if security.auditor is not None:
            await self._note(request, asked)
        if impersonation.wanted(request):
            user, constraint = await security.impersonation.of(request, asked)
            if request.audit is not None:
                request.audit.acting_as(user, constraint)
            asked = await _attributes(user, request, target)
        return user, asked

    async def _authorize(self, request: Request, asked: attributes.Attributes) -> None:
        for demanded in attributes.demanded(asked):
            decision = await self._security.authorizer.decide(demanded)
            if request.audit is not None:
                request.audit.decided(decision)
            if not decision.allowed:
                raise attributes.refusal(demanded, decision.reason)

    async def _identified(self, request: Request, target: Target | None) -> User:
        try:
            return await self._security.authenticator.identify(request)
        except status.ApiError:
            await self._note(request, await _attributes(User(""), request, target))
            raise

    async def _note(self, request: Request, asked: attributes.Attributes) -> None:
        """Start auditing the request if the audit policy covers it."""
        auditor = self._security.auditor
        request.audit = None if auditor is None else auditor.begin(request, asked)
        if request.audit is not None:
            request.answer_headers["Audit-Id"] = request.audit.id
            await request.audit.settled()

    async def _page(self, request: Request) -> Response:
        deadlines.allowed_s(request)  # Rejects an invalid timeout, as for all other requests.
        for page in self._pages:
            response = page(request)
            if isinstance(response, Awaitable):
                response = await response
            if response is None:
                continue
            if request.method not in ("GET", "HEAD"):
                raise _method_not_allowed()
            return response
        raise status.path_not_found()

    async def _resource(
        self, request: Request, target: Target, user: User, ticket: Ticket
    ) -> Response | None:
        handler, served = await self.find(target)
        if not (served.resource.namespaced or target.name) and "//" in request.path.rstrip("/"):
            raise status.path_not_found()  # Even an empty namespace needs a namespaced resource.
        if request.method == "HEAD" and target.subresource != "proxy":
            raise _method_not_allowed()
        if served.warning:
            request.warnings.append(served.warning)
        call = Call(self._context, request, target, _fenced(served, request), user)
        if target.subresource in CONNECTS:
            if request.audit is not None:
                request.audit.watch_stream()
            return await handler(call)
        if (target.subresource, target.verb) in STREAMING:
            if request.audit is not None:
                request.audit.watch_stream()
            _leave_with_stream(request, ticket)
            return await handler(call)
        if isinstance(served.form, CustomKind) and served.form.is_expensive(request.body):
            offload.mark_large()
        allowed_s = deadlines.allowed_s(request)
        opaque = offload.is_opaque(served.resource)
        answer = (
            _accounted(request, handler, call, opaque=opaque) if request.body else handler(call)
        )
        return await self._deadlines.within(allowed_s, answer)

    async def _forward(
        self,
        request: Request,
        target: Target | None,
        user: User,
        ticket: Ticket,
        service: ApiService,
    ) -> Response | None:
        """Forward a request to another server, without a timeout if it is long-running."""
        forward = self._aggregation.forward
        below = "" if target is None else target.subresource.partition("/")[0]
        watching = target is not None and target.verb == "watch"
        if watching or below in CONNECTED or messages.upgrade_of(request.headers):
            if request.audit is not None:
                request.audit.watch_stream()
            _leave_with_stream(request, ticket)
            return await forward(request, service, user, long=True)
        answer = forward(request, service, user, long=False)
        return await self._deadlines.within(deadlines.allowed_s(request), answer)

    async def find(self, target: Target) -> tuple[Handler, ServedResource]:
        """Return the handler and the resource. Raises a 404, or a 405 for an unsupported verb."""
        if target.resource_key == BINDINGS and not target.name:
            if target.verb != "create":
                raise status.failure(405, "MethodNotAllowed", "bindings can only be created")
            return binding.bind, self._context.find(PODS)
        served = await self._context.catalogue.find(target.resource_key)
        if served is None or not self._has(served, target):
            raise status.path_not_found()
        handler = HANDLERS.get((target.subresource, target.verb))
        if target.subresource == "proxy":
            handler = proxying.proxy
        if handler is None or not self._placed(served, target):
            if served.form is not None and served.resource.namespaced and not target.namespace:
                raise status.path_not_found()
            raise status.failure(
                405,
                "MethodNotAllowed",
                "the server does not allow this method on the requested resource",
                {"kind": target.plural, "group": target.group},
            )
        return handler, served

    def _has(self, served: ServedResource, target: Target) -> bool:
        named_without_namespace = (
            served.resource.namespaced and target.name and not target.namespace
        )
        namespaced = bool(target.namespace) and target.plural != "namespaces"
        if named_without_namespace or (namespaced and not served.resource.namespaced):
            return False
        return not target.subresource or served.resource.subresource(target.subresource) is not None

    def _placed(self, served: ServedResource, target: Target) -> bool:
        """Whether the path has the name and the namespace that the verb requires."""
        if target.subresource or target.verb == "watch":
            return True
        if (target.verb in ON_COLLECTIONS) == bool(target.name):
            return False
        across = served.resource.namespaced and not target.namespace
        return not across or target.verb == "list"


async def _attributes(user: User, request: Request, target: Target | None) -> attributes.Attributes:
    if len(request.raw_query) <= offload.LARGE_TOKENS:
        return attributes.of_request(user, request, target)
    offload.mark_large()  # Long selectors are expensive to parse and to match.
    return await offload.compute(attributes.of_request, user, request, target)


async def _accounted(
    request: Request,
    handler: Callable[..., Awaitable[Response | None]],
    *args: object,
    opaque: bool = False,
) -> Response | None:
    await offload.next_stage()
    await bodies.account(request, opaque=opaque)
    return await handler(*args)


@lru_cache(maxsize=1)
def _http_date(wall_s: int) -> str:
    return formatdate(wall_s, usegmt=True)


def _finished(request: Request, response: Response) -> Response:
    headers = {**request.answer_headers, **response.headers}
    headers.setdefault("Cache-Control", "no-cache, private")
    if request.warnings:
        headers["Warning"] = _warning_header(request)
    response.headers = headers
    return response


def _method_not_allowed() -> status.ApiError:
    return status.failure(405, "MethodNotAllowed", "the server does not allow this method")


def _starting() -> status.ApiError:
    """Return the 503 error for requests that arrive before the server's caches have synced."""
    error = status.service_unavailable("the server is starting")
    error.status["details"] = {"retryAfterSeconds": errors.RETRY_AFTER_S}
    return error


def _leave_with_stream(request: Request, ticket: Ticket) -> None:
    """Arrange for a watch to release its priority and fairness seats when its response starts."""
    opened = request.open_stream

    def open_stream(status: int, headers: Headers) -> Stream:
        ticket.leave()
        if request.warnings:
            request.answer_headers["Warning"] = _warning_header(request)
        return opened(status, {**request.answer_headers, **headers})

    request.open_stream = open_stream


def _warning_header(request: Request) -> str:
    return ", ".join(f'299 - "{text}"' for text in _shortened(request.warnings))


def _shortened(texts: Sequence[str]) -> Iterator[str]:
    """Format warnings as header values, truncating and dropping some if the total is too long."""
    too_long, written = sum(map(len, texts)) > MAX_WARNINGS_CHARS, 0
    for text in texts:
        if written >= MAX_WARNINGS_CHARS:
            return
        shown = text[:MAX_WARNING_CHARS] if too_long else text
        written += len(shown)
        yield _quoted(shown)


def _quoted(text: str) -> str:
    if not text.isprintable():
        text = "".join(c if c.isprintable() else " " for c in text)
    return text.replace("\\", "\\\\").replace('"', '\\"')


def _fenced(served: ServedResource, request: Request) -> ServedResource:
    """Apply a request's fencing header, so that its writes fail after the leader's term ends."""
    named = request.headers.get(fencing.HEADER.lower())
    if named is None:
        return served
    try:
        fence = fencing.Fence.parse(named)
    except ValueError as error:
        raise status.bad_request(f"{fencing.HEADER}: {error}") from error
    return dataclasses.replace(served, registry=served.registry.fenced(fence))
