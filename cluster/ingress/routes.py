"""The common route model for Ingresses and HTTPRoutes. Pure."""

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
    """An entry point for requests: a port of the front Service with this name."""

    front: str
    port: int


class ServicePort(NamedTuple):
    """A port of a Service, by number."""

    namespace: str
    service: str
    port: int


@dataclass(frozen=True)
class Match:
    """The conditions on a request, all of which must hold.

    `host` is a name, `*.NAME`, or "" for any host. With `deep`, the wildcard also matches several
    labels. `path` is a prefix of whole segments, or the whole path with `exact`.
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
    """Replaces the request's `host` and `path`. With `prefix`, only that part is replaced."""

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
    """Rejects a path that does not match. Replaces the path with `target` if there is one."""

    pattern: str
    target: str = ""


@dataclass(frozen=True)
class SourceRanges:
    """Allows only, or denies, the clients in these ranges."""

    ranges: tuple[str, ...]
    allow: bool


@dataclass(frozen=True)
class BasicAuth:
    """`users`: names with their password hashes."""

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
    """The actions for a request and its Service. Without a Service, an action responds."""

    service: ServicePort | None = None
    actions: tuple[Action, ...] = ()
    timeout_s: float = 0.0
    """The Service's response timeout, or 0 for the default."""
    connect_timeout_s: float = 0.0


@dataclass(frozen=True)
class Route:
    """A match and its weighted backends.

    `age` is the object's creation time and name; the older of two equal matches wins. A route with
    `last` applies only if no other route matches.
    """

    entry: Entry
    match: Match
    backends: tuple[tuple[int, Backend], ...]
    age: tuple[str, ...] = ()
    last: bool = False
    owner: Owner = field(default_factory=Owner)


@dataclass(frozen=True)
class Certificate:
    """A certificate that an entry presents to clients that ask for one of `names`."""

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


_CLOSED = Backend(actions=(Reply(503, "This route is not served. See the events of its object."),))


def closed(route: Route) -> Route:
    """Return a route that responds with 503 to at least the same requests."""
    pattern = route.match.pattern and patterns.literal_prefix(route.match.pattern)
    return replace(route, match=replace(route.match, pattern=pattern), backends=((1, _CLOSED),))


def ordered(routes: Iterable[Route]) -> list[Route]:
    """Sort routes by precedence. The first match handles a request."""
    return sorted(routes, key=_rank)


def _rank(route: Route) -> tuple[object, ...]:
    """Rank by the most specific host and then the longest path, as both APIs require.

    An exact path is as long as the request's path, so no matching prefix is longer.
    """
    match = route.match
    path = match.path.rstrip("/") if not match.exact else match.path
    host = (match.host.startswith("*") or not match.host, -len(match.host))
    rest = (not match.method, -len(match.headers), -len(match.parameters))
    return route.last, host, not match.ambiguous, -len(path), not match.exact, rest, route.age


def certificates_in_order(found: Iterable[Certificate]) -> list[Certificate]:
    """Give each name to the oldest object that claims it. The default certificate comes first."""
    taken: set[tuple[Entry, str]] = set()
    kept = []
    for each in sorted(found, key=lambda one: (one.age, not one.default)):
        names = dict.fromkeys(filter(is_host, each.names))
        free = tuple(name for name in names if (each.entry, name) not in taken)
        taken.update((each.entry, name) for name in free)
        if free or each.default:
            kept.append(replace(each, names=free))
    return sorted(kept, key=lambda one: (one.entry, not one.default))
