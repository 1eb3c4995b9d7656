"""Applies the active API fault rules to requests."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, cast

from actors.errors import ActorError
from actors.injection import Evidence, Injection
from cluster.apiserver.context import Call, Context
from cluster.apiserver.injection import rules
from cluster.apiserver.injection.rules import Rule
from cluster.apiserver.routing import Target
from cluster.apiserver.served_resource import ServedResource
from cluster.http.connection import HttpConnection
from cluster.http.messages import Response
from cluster.machinery import status
from cluster.machinery.status import ApiError
from cluster.storage.listing import EXACT

if TYPE_CHECKING:
    from cluster.apiserver.app import App, Handler
    from cluster.apiserver.handlers.watching import Session

INJECTED = "the request was rejected by an injected fault"
HELD_BACK = "watches with events held back"


class ApiFaults:
    """Intercepts the requests of one server while any rule is active."""

    def __init__(self, app: App, context: Context) -> None:
        self._app, self._context = app, context
        self._find, self._open = app.find, context.watches.add
        self._faults: list[Fault] = []

    def begin(self, injection: Injection) -> Callable[[], None]:
        """Activate a fault. Raises ActorError if its settings are invalid."""
        try:
            rule = rules.read(injection.settings)
        except ValueError as error:
            raise ActorError(str(error)) from None
        fault = Fault(rule, self._context, injection.observed)
        if not self._faults:
            setattr(self._app, "find", self._found)  # noqa: B010 - shadows the method
            setattr(self._context.watches, "add", self._opened)  # noqa: B010
        self._faults.append(fault)
        injection.measure = fault.measure
        return lambda: self._end(fault)

    def _end(self, fault: Fault) -> None:
        self._faults.remove(fault)
        if not self._faults:
            vars(self._app).pop("find")
            vars(self._context.watches).pop("add")
        fault.end()

    async def _found(self, target: Target) -> tuple[Handler, ServedResource]:
        handler, served = await self._find(target)
        for fault in self._faults:
            handler = fault.before(handler)
        return handler, served

    def _opened(self, session: Session) -> None:
        self._open(session)
        for fault in self._faults:
            fault.opened(session)


class Fault:
    """One active API fault, which applies its rule to the matching requests."""

    def __init__(self, rule: Rule, context: Context, observed: Evidence) -> None:
        self._rule, self._context, self._observed = rule, context, observed
        self._revision = rule.revision or context.feed.revision
        self._aux_revisions = {
            served.resource: served.progress.revision
            for served in context.catalogue.served.values()
            if served.registry.is_auxiliary
        }
        self._held: list[Session] = []
        self._writes = 0
        self._stopped = False
        self._over = asyncio.Event()
        for session in [*context.watches]:
            if rule.effect == rules.CUT_WATCHES and self._fits(session.call):
                session.cut()
                observed["watches cut"] += 1
            self.opened(session)

    def opened(self, session: Session) -> None:
        if self._rule.effect in rules.HOLDING and self._fits(session.call):
            session.hold()
            self._held.append(session)

    def measure(self) -> None:
        behind = sum(session.behind for session in self._held)
        self._observed[HELD_BACK] = max(self._observed[HELD_BACK], behind)

    def end(self) -> None:
        self._over.set()
        for session in self._held:
            if self._rule.effect == rules.SKIP_EVENTS and session.behind:
                session.end(status.gone("too old resource version: events were compacted"))
            session.release()

    def before(self, handler: Handler) -> Handler:
        async def meet(call: Call) -> Response | None:
            if self._stopped and self._of_client(call):
                await self._silent()
            rule = self._rule
            hit = rule.concerns(call.target.verb) and self._fits(call) and self._drawn()
            return await (self._do(handler, call) if hit else handler(call))

        return meet

    def _fits(self, call: Call) -> bool:
        agent = call.request.headers.get("user-agent", "")
        return self._rule.requests.fit(call.user.name, agent, call.target)

    def _of_client(self, call: Call) -> bool:
        agent = call.request.headers.get("user-agent", "")
        return self._rule.requests.of_client(call.user.name, agent)

    def _drawn(self) -> bool:
        share = self._rule.share
        return share >= 1.0 or self._context.seams.randomness.random() < share

    async def _do(self, handler: Handler, call: Call) -> Response | None:
        if self._rule.once and (
            self._writes + 1 < self._rule.number or self._observed.get("requests hit")
        ):
            answer = await handler(call)
            self._writes += answer is not None and answer.status < 400
            return answer
        if self._rule.once and call.target.verb == "get":
            answer = await handler(call)  # This raises for a missing object, which does not count.
            if self._observed.get("requests hit"):
                return answer
        if self._rule.effect in (rules.ERROR, rules.DELAY, rules.LOST_ANSWER, rules.STOP):
            self._observed["requests hit"] += 1
        match self._rule.effect:
            case rules.ERROR:
                raise _error(self._rule)
            case rules.DELAY:
                await self._context.seams.clock.sleep(self._rule.delay_s)
            case rules.LOST_ANSWER:
                await handler(call)
                _hang_up(call)
                return None
            case rules.STOP:
                return await self._stop(handler, call)
            case rules.OLD_STATE:
                self._look_back(call)
        return await handler(call)

    async def _stop(self, handler: Handler, call: Call) -> Response | None:
        """Count the client's successful writes, and stop responding after the configured number."""
        answer = await handler(call)
        if answer is None or answer.status >= 400:
            return answer
        self._writes += 1
        self._stopped = self._stopped or self._writes == self._rule.number
        if self._stopped:
            _hang_up(call)
        return answer  # The audit log shows the result even if the client does not get it.

    async def _silent(self) -> None:
        await self._over.wait()
        raise status.service_unavailable("this client was stopped for a while")

    def _look_back(self, call: Call) -> None:
        """Serve an old revision for lists with resourceVersion=0. Other lists must be current."""
        query = call.request.query
        if query.get("resourceVersion") == ["0"] and not query.get("continue"):
            revision = self._aux_revisions.get(call.served.resource, self._revision)
            query["resourceVersion"] = [str(revision)]
            query["resourceVersionMatch"] = [EXACT]
            self._observed["lists served from an old state"] += 1


def _error(rule: Rule) -> ApiError:
    details = {"retryAfterSeconds": rule.retry_after_s} if rule.retry_after_s else None
    return status.failure(rule.code, rules.REASONS[rule.code], INJECTED, details)


def _hang_up(call: Call) -> None:
    """Close the connection without a response."""
    opener: Any = call.request.open_stream  # a bound method of the connection
    cast(HttpConnection, opener.__self__).hang_up()
