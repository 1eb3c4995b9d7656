"""Translates the rules of an HTTPRoute. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace

from cluster.ingress import checks
from cluster.ingress.gateway.conditions import Condition
from cluster.ingress.gateway.filters import Unsupported, actions
from cluster.ingress.gateway.listeners import Listener
from cluster.ingress.gateway.snapshot import ReferencedObject, Snapshot
from cluster.ingress.quoting import UnusableText
from cluster.ingress.references import Missing, service_port
from cluster.ingress.routes import Action, Backend, Match, Owner, Redirect, Reply, Route
from cluster.machinery import durations
from cluster.machinery.isolation import age
from cluster.machinery.meta import Object

_INVALID = Backend(actions=(Reply(500, "This route has no backend that can be used."),))
_ANY = {"path": {"type": "PathPrefix", "value": "/"}}

_FOREVER_S = 86_400.0
_MAX_WEIGHT = 1_000_000


@dataclass
class Rules:
    """The routes that were translated from an HTTPRoute's rules.

    `served` counts the supported matches, and `unsupported` describes the others. A request for an
    unsupported rule gets an error, because applying the rule partially or falling back to another
    rule could admit requests that were meant to be blocked.
    """

    routes: list[Route] = field(default_factory=list)
    served: int = 0
    unsupported: list[str] = field(default_factory=list)


def size(route: Object) -> int:
    """Return the size of an HTTPRoute as its number of host, match and backend combinations."""
    spec = route["spec"]
    per_host = sum(
        len(rule.get("matches") or [_ANY]) * max(1, len(rule.get("backendRefs") or ()))
        for rule in spec.get("rules") or [{}]
    )
    return per_host * max(1, len(spec.get("hostnames") or ()))


def rules(route: Object, listener: Listener, hosts: Iterable[str], world: Snapshot) -> Rules:
    """Translate an HTTPRoute's rules to proxy routes for one Gateway listener.

    `hosts` are the host names that both the HTTPRoute and the listener accept.
    """
    found, names = Rules(), [*hosts]
    for number, rule in enumerate(route["spec"].get("rules") or [{}]):
        order = (*age(route), f"{number:04}")
        for given in rule.get("matches") or [_ANY]:
            before = len(found.unsupported)
            made = _of_match(route, rule, given, _RuleContext(listener, world, found.unsupported))
            found.served += len(found.unsupported) == before
            if made is not None:
                found.routes += [_at(host, made, order) for host in names]
    return found


@dataclass(frozen=True)
class _RuleContext:
    """The context of a rule, and the list that collects unsupported features."""

    listener: Listener
    world: Snapshot
    unsupported: list[str]


def _at(host: str, route: Route, order: tuple[str, ...]) -> Route:
    return replace(route, match=replace(route.match, host=host, deep=True), age=order)


def _of_match(route: Object, rule: Object, given: Object, place: _RuleContext) -> Route | None:
    """Translate one match of an HTTPRoute rule, or return None if the match is unsupported."""
    try:
        match = _match(given)
        made = Route(
            place.listener.entry, match, ((1, _INVALID),), owner=Owner.of("HTTPRoute", route)
        )
        checks.check(made)
    except (Unsupported, UnusableText) as error:
        place.unsupported.append(str(error))
        return None
    try:
        served = replace(made, backends=_backends(route, rule, match, place))
        checks.check(served)
    except (Unsupported, UnusableText) as error:
        place.unsupported.append(str(error))
        return made
    return served


def _backends(
    route: Object, rule: Object, match: Match, place: _RuleContext
) -> tuple[tuple[int, Backend], ...]:
    prefix = "" if match.exact else match.path
    done = tuple(actions(rule.get("filters") or [], prefix, place.listener))
    if done and isinstance(done[-1], Redirect):
        return ((1, Backend(actions=done)),)
    shares = tuple(each for each in _shares(route, rule, place.world, done) if each[0])
    return shares or ((1, _INVALID),)


def _shares(
    route: Object, rule: Object, world: Snapshot, done: tuple[Action, ...]
) -> Iterator[tuple[int, Backend]]:
    """Yield a rule's backends with their weights."""
    timeout_s = _timeout_s(rule.get("timeouts") or {})
    for reference in rule.get("backendRefs") or ():
        if reference.get("filters"):
            raise Unsupported("filters of a backendRef")
        found, _ = backend(route, reference, world)
        if found.service:
            found = replace(found, actions=done, timeout_s=timeout_s)
        yield min(reference.get("weight", 1), _MAX_WEIGHT), found


def backend(route: Object, reference: Object, world: Snapshot) -> tuple[Backend, Condition | None]:
    """Resolve a backendRef. For an invalid reference, return an error backend and a condition."""
    namespace = route["metadata"]["namespace"]
    service = ReferencedObject.of(reference, "Service", namespace)
    if service is None:
        return _refused("InvalidKind", f"{reference.get('kind')} {reference['name']} is no Service")
    if not world.grants_from("HTTPRoute", namespace, service):
        text = f"no ReferenceGrant lets HTTPRoutes use Service {service.key}"
        return _refused("RefNotPermitted", text)
    port = reference.get("port") or 0
    try:
        found = service_port(world.known.services, service.namespace, service.name, port)
    except Missing as error:
        return _refused("BackendNotFound", str(error))
    return Backend(found), None


def _refused(reason: str, message: str) -> tuple[Backend, Condition]:
    return _INVALID, Condition("ResolvedRefs", False, reason, message)


def _match(given: Object) -> Match:
    path = given.get("path") or _ANY["path"]
    type_, value = path.get("type") or "PathPrefix", path.get("value") or "/"
    if type_ not in ("Exact", "PathPrefix"):
        raise Unsupported(f"a path of the type {type_}")
    return Match(
        path=value,
        exact=type_ == "Exact",
        method=given.get("method") or "",
        headers=_pairs(given.get("headers"), "a header"),
        parameters=_pairs(given.get("queryParams"), "a query parameter"),
    )


def _pairs(given: Iterable[Object] | None, what: str) -> tuple[tuple[str, str], ...]:
    """Convert header or query parameter matches to (name, value) pairs.

    If a name is repeated, its first match is used. Header names are case-insensitive.
    """
    found: dict[str, str] = {}
    for each in given or ():
        if each.get("type", "Exact") != "Exact":
            raise Unsupported(f"{what} of the type {each['type']}")
        name = each["name"].lower() if what == "a header" else each["name"]
        found.setdefault(name, each["value"])
    return tuple(found.items())


def _timeout_s(timeouts: Object) -> float:
    """Return the shorter of the rule's timeouts. 0 disables the timeout."""
    given = [_seconds(text) for text in timeouts.values() if text]
    return min(given) if given else 0.0


def _seconds(text: str) -> float:
    try:
        return max(durations.seconds(text), 0.0) or _FOREVER_S
    except ValueError:  # The Gateway API's CRDs reject such a value.
        return _FOREVER_S
