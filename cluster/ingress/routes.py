"""The common route model for Ingresses and HTTPRoutes. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from cluster.ingress import patterns
from cluster.ingress.quoting import is_host
from cluster.machinery.meta import Object

CHOICES_MAX = 10_000
"""Combinations of listener, host, match and backend in one Ingress or HTTPRoute."""


class Owner(NamedTuple):
    """The Ingress, Gateway or HTTPRoute that a route or certificate comes from."""

    kind: str = ""
    namespace: str = ""
    name: str = ""

    @classmethod
    def of(cls, kind: str, obj: Object) -> Owner:
        return cls(kind, obj["metadata"]["namespace"], obj["metadata"]["name"])


class Entry(NamedTuple):
    """An entry point for requests: a port of the Service named `front`, which exposes HAProxy."""

    front: str
    port: int


class ServicePort(NamedTuple):
    """A port of a Service, by number."""

    namespace: str
    service: str
    port: int


@dataclass(frozen=True)
class Match:
    """The conditions that a request must meet to match a route.

    `host` is a name, `*.NAME`, or "" for any host. If `deep` is set, the wildcard can match several
    labels. `path` is a prefix of whole path segments, or the whole path if `exact` is set.
    """

    host: str = ""
    path: str = "/"
    exact: bool = False
    deep: bool = False
    method: str = ""
    headers: tuple[tuple[str, str], ...] = ()
    parameters: tuple[tuple[str, str], ...] = ()
    pattern: str = ""
    """A regular expression that replaces the comparison with `path`."""
    normalized: bool = False
    """Whether the path is compared after percent-decoding and merging slashes."""
    ambiguous: bool = False
    """Whether only paths with dot segments or invalid percent-encoding match."""


@dataclass(frozen=True)
class Reply:
    """A fixed response from the proxy itself."""

    code: int
    text: str


@dataclass(frozen=True)
class Redirect:
    """A redirect. Fields that are "" or 0 keep the request's value."""

    code: int
    scheme: str = ""
    host: str = ""
    port: int = 0


@dataclass(frozen=True)
class Rewrite:
    """Replaces a request's host and path. If `prefix` is set, only that path prefix is replaced."""

    host: str = ""
    path: str = ""
    prefix: str = ""


@dataclass(frozen=True)
class HeaderChange:
    """A header modification. `verb` is set, add or del."""

    verb: str
    name: str
    value: str = ""
    response: bool = False
    """Whether the change applies to the response."""


@dataclass(frozen=True)
class RedirectTo:
    """Redirects to a fixed location, followed by the request's path and query if `keeps_path`."""

    code: int
    location: str
    keeps_path: bool = False


@dataclass(frozen=True)
class PatternRewrite:
    """Rejects requests whose path does not match `pattern`, and rewrites it to `target` if set."""

    pattern: str
    target: str = ""


@dataclass(frozen=True)
class SourceRanges:
    """An allowlist or a denylist of client CIDRs."""

    ranges: tuple[str, ...]
    allow: bool


@dataclass(frozen=True)
class BasicAuth:
    """HTTP basic authentication. `users` holds pairs of a user name and a password hash."""

    realm: str
    users: tuple[tuple[str, str], ...]


@dataclass(frozen=True)
class BodyLimit:
    size_bytes: int


Action = (
    Reply | Redirect | RedirectTo | Rewrite | PatternRewrite | HeaderChange | SourceRanges
    | BasicAuth | BodyLimit
)  # fmt: skip


@dataclass(frozen=True)
class Backend:
    """The actions to apply to a request, and the Service to forward it to.

    If there is no Service, one of the actions must produce the response.
    """

    service: ServicePort | None = None
    actions: tuple[Action, ...] = ()
    timeout_s: float = 0.0
    """The Service's response timeout, or 0 for the default."""
    connect_timeout_s: float = 0.0


@dataclass(frozen=True)
class Route:
    """A request match and its weighted backends.

    `age` is the owner's creation time and name. If two routes have the same match, the older one
    wins. A route with `last` set applies only if no other route matches.
    """

    entry: Entry
    match: Match
    backends: tuple[tuple[int, Backend], ...]
    age: tuple[str, ...] = ()
    last: bool = False
    owner: Owner = field(default_factory=Owner)


@dataclass(frozen=True)
class Certificate:
    """A TLS certificate that HAProxy presents on one port if the SNI name is one of `names`."""

    entry: Entry
    secret: str
    """The Secret's NAMESPACE/NAME."""
    names: tuple[str, ...]
    pem: bytes
    default: bool = False
    """Whether it is also presented to clients without SNI or with an unknown name."""
    age: tuple[str, ...] = ()
    owner: Owner = field(default_factory=Owner)


@dataclass(frozen=True)
class Problem:
    """A problem with an object, which is reported as an event."""

    reason: str
    message: str
    is_local: bool = False
    """Whether the cause is a limit of this node, and not a mistake in the object."""


_CLOSED = Backend(actions=(Reply(503, "This route is not served. See the events of its object."),))


def closed(route: Route) -> Route:
    """Return a route that responds with 503 to every request that `route` matches.

    A regular expression is reduced to its literal prefix, so the result may match more requests.
    """
    pattern = route.match.pattern and patterns.literal_prefix(route.match.pattern)
    return replace(route, match=replace(route.match, pattern=pattern), backends=((1, _CLOSED),))


def ordered(routes: Iterable[Route]) -> list[Route]:
    """Sort routes by precedence. The first match handles a request."""
    return sorted(routes, key=_rank)


def _rank(route: Route) -> tuple[object, ...]:
    """Return a route's sort key: most specific host first, then longest path.

    Both Ingress and the Gateway API require this order. An exact match needs no special case for
    length, because no matching prefix can be longer.
    """
    match = route.match
    path = match.path.rstrip("/") if not match.exact else match.path
    host = (match.host.startswith("*") or not match.host, -len(match.host))
    rest = (not match.method, -len(match.headers), -len(match.parameters))
    return route.last, host, not match.ambiguous, -len(path), not match.exact, rest, route.age


def certificates_in_order(found: Iterable[Certificate]) -> list[Certificate]:
    """Assign each host name to the oldest certificate that claims it.

    In the result, the default certificate comes first.
    """
    taken: set[tuple[Entry, str]] = set()
    kept = []
    for each in sorted(found, key=lambda one: (one.age, not one.default)):
        names = dict.fromkeys(filter(is_host, each.names))
        free = tuple(name for name in names if (each.entry, name) not in taken)
        taken.update((each.entry, name) for name in free)
        if free or each.default:
            kept.append(replace(each, names=free))
    return sorted(kept, key=lambda one: (one.entry, not one.default))
