"""Attaches HTTPRoutes to listeners and computes the resulting conditions.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from cluster.ingress.gateway import http_routes
from cluster.ingress.gateway.conditions import Condition
from cluster.ingress.gateway.http_routes import Rules
from cluster.ingress.gateway.listeners import Listener, listeners
from cluster.ingress.gateway.snapshot import GROUP, Snapshot
from cluster.ingress.routes import CHOICES_MAX, Certificate, Entry, Route
from cluster.machinery import meta
from cluster.machinery.meta import Object

_MESSAGE_MAX = 1000
"""The API rejects a status with a very long message."""


@dataclass
class AttachmentResult:
    """The result of attaching HTTPRoutes to Gateway listeners.

    `attached` holds the HTTPRoutes of each listener, by Gateway and listener name. `parents` holds
    each HTTPRoute's references to raykube's Gateways, with their conditions.
    """

    listeners: list[Listener]
    routes: list[Route] = field(default_factory=list)
    attached: dict[tuple[str, str], set[str]] = field(default_factory=dict)
    parents: dict[str, list[tuple[Object, list[Condition]]]] = field(default_factory=dict)

    @property
    def certificates(self) -> list[Certificate]:
        return [each for listener in self.listeners for each in listener.certificates]

    @property
    def entries(self) -> dict[Entry, bool]:
        """The Service ports on which Gateway listeners are served, mapped to whether they use
        TLS.
        """
        return {each.entry: each.is_secure for each in self.listeners if each.is_served}


def attach(world: Snapshot) -> AttachmentResult:
    result = AttachmentResult([*listeners(world)])
    for route in world.routes:
        parents = [
            (reference, mine)
            for reference in route["spec"].get("parentRefs") or ()
            if (mine := _of_gateway(route, reference, result.listeners)) is not None
        ]
        before = len(result.routes)
        try:
            _check_size(route, parents)
            said = [_attach(route, mine, reference, world, result) for reference, mine in parents]
        except Exception as error:  # One unforeseen object must not stop the updates of all routes.
            del result.routes[before:]
            text = f"failed to translate the route: {error}"[:_MESSAGE_MAX]
            said = [[Condition("Accepted", False, "UnsupportedValue", text)]] * len(parents)
        result.parents[meta.key(route)] = [*zip((each for each, _ in parents), said, strict=True)]
    return result


def _check_size(route: Object, parents: Sequence[tuple[Object, Sequence[Listener]]]) -> None:
    listeners = sum(_is_meant(each, reference) for reference, mine in parents for each in mine)
    if (size := listeners * http_routes.size(route)) > CHOICES_MAX:
        what = "combinations of listener, host, match and backend"
        raise ValueError(f"it has {size} {what} (limit: {CHOICES_MAX}); split the route")


def _of_gateway(
    route: Object, reference: Object, all_: Sequence[Listener]
) -> list[Listener] | None:
    """Return the listeners of the referenced Gateway, or None if raykube does not manage it."""
    if reference.get("kind", "Gateway") != "Gateway" or reference.get("group", GROUP) != GROUP:
        return None
    key = f"{reference.get('namespace') or route['metadata']['namespace']}/{reference['name']}"
    return [each for each in all_ if meta.key(each.gateway) == key] or None


def _attach(
    route: Object,
    mine: Sequence[Listener],
    reference: Object,
    world: Snapshot,
    result: AttachmentResult,
) -> list[Condition]:
    """Attach a route to every listener of the Gateway that accepts it."""
    chosen = [each for each in mine if _is_meant(each, reference)]
    allowed = [each for each in chosen if each.allows(route, world)]
    names = route["spec"].get("hostnames") or ()
    common = [(each, hosts) for each in allowed if (hosts := common_hostnames(each.host, names))]
    if not common:
        return [_refusal(chosen, allowed), _resolved(route, world)]
    found = Rules()
    for listener, hosts in common:
        found = http_routes.rules(route, listener, hosts, world)
        if found.served:
            place = meta.key(listener.gateway), listener.spec["name"]
            result.attached.setdefault(place, set()).add(meta.key(route))
        if listener.is_served:
            result.routes += found.routes
    return [*_accepted(found), _resolved(route, world)]


def _is_meant(listener: Listener, reference: Object) -> bool:
    name, port = reference.get("sectionName"), reference.get("port")
    return name in (None, "", listener.spec["name"]) and port in (None, listener.entry.port)


def _refusal(chosen: Sequence[Listener], allowed: Sequence[Listener]) -> Condition:
    if not chosen:
        return Condition("Accepted", False, "NoMatchingParent", "the Gateway has no such listener")
    if not allowed:
        text = "no listener allows HTTPRoutes from this namespace"
        return Condition("Accepted", False, "NotAllowedByListeners", text)
    text = "no listener matches the route's host names"
    return Condition("Accepted", False, "NoMatchingListenerHostname", text)


def _accepted(found: Rules) -> list[Condition]:
    accepted = Condition("Accepted", True, "Accepted")
    if not found.unsupported:
        return [accepted]
    text = f"not served here: {'; '.join(dict.fromkeys(found.unsupported))}"[:_MESSAGE_MAX]
    if not found.served:
        return [Condition("Accepted", False, "UnsupportedValue", text)]
    return [accepted, Condition("PartiallyInvalid", True, "UnsupportedValue", text)]


def _resolved(route: Object, world: Snapshot) -> Condition:
    for rule in route["spec"].get("rules") or ():
        for reference in rule.get("backendRefs") or ():
            _, problem = http_routes.backend(route, reference, world)
            if problem is not None:
                return problem
    return Condition("ResolvedRefs", True, "ResolvedRefs")


# The following code intersects the host names of a listener and a route.


def common_hostnames(listener: str, route: Sequence[str]) -> list[str]:
    """Return the common host names, or an empty list if there are none. "" matches any host."""
    found = (_intersection(listener.lower(), each.lower()) for each in route or [""])
    return list(dict.fromkeys(each for each in found if each is not None))


def _intersection(one: str, other: str) -> str | None:
    """Return the more specific of two host names if they overlap, or None if they do not."""
    if _is_within(other, one):
        return other
    return one if _is_within(one, other) else None


def _is_within(name: str, wider: str) -> bool:
    if not wider or name == wider:
        return True
    return wider.startswith("*.") and name.removeprefix("*").endswith(wider[1:])
