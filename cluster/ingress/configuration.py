"""Generates HAProxy's configuration file. This module performs no I/O."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence

from cluster.ingress import actions, conditions, passwords, servers
from cluster.ingress.plan import Plan
from cluster.ingress.routes import Backend, BasicAuth, Certificate, Entry, Reply, Route, ServicePort
from cluster.ingress.servers import Places

SOCKET = "admin.sock"
_NOWHERE = Backend(actions=(Reply(404, "No Ingress or HTTPRoute matches this request."),))
_GENERAL = f"""\
global
    stats socket unix@{SOCKET} mode 600 level admin expose-fd listeners
    fd-hard-limit 20000
    hard-stop-after 10m
    noreuseport
    ssl-default-bind-options ssl-min-ver TLSv1.2
{{more}}
defaults
    mode http
    balance random
    option redispatch 1
    timeout http-request 10s
    timeout connect 2s
    timeout client 60s
    timeout server 60s
    timeout tunnel {{tunnel_s}}s
"""
_NAMES_PER_LINE = 200
"""HAProxy limits a line of a certificate list to 2,048 words and 64 kB."""
_TIMEOUT_MAX_S = 24 * 86_400
"""HAProxy's timers are 31-bit milliseconds."""
_TUNNEL_S = 3600
_AS_NOBODY = "    uid 65534\n    gid 65534"
_ABOUT_CLIENT = """\
http-request set-var(txn.host) req.hdr(host),field(1,:),lower
http-request set-var(txn.path) path,concat(/)
http-request set-header X-Forwarded-For %[src]
http-request set-header X-Forwarded-Host %[req.hdr(host)]
http-request set-header X-Forwarded-Port {port}
http-request set-header X-Forwarded-Proto {scheme}"""

Sockets = Mapping[Entry, Sequence[str]]
"""The listening addresses and ports of each entry."""


def text(
    plan: Plan, sockets: Sockets, places: Mapping[ServicePort, Places], *, as_nobody: bool = False
) -> str:
    """Return the HAProxy configuration. With `as_nobody`, it drops privileges after binding."""
    by_name = backends(plan)
    done = (action for backend in by_name.values() for action in backend.actions)
    logins = {passwords.list_name(each): each for each in done if isinstance(each, BasicAuth)}
    more = [_AS_NOBODY] if as_nobody else []
    if any(map(passwords.needs_script, logins.values())):
        more.append(f"    lua-load {passwords.SCRIPT_FILE}")
    parts = [_GENERAL.format(more="\n".join(more), tunnel_s=_TUNNEL_S)]
    for name, auth in sorted(logins.items()):
        parts += _section(f"userlist {name}", passwords.list_lines(auth))
    for entry in plan.open:
        parts += _section(
            f"frontend {name_of(entry)}", _frontend(plan, entry, sockets.get(entry, ()))
        )
    for name, backend in sorted(by_name.items()):
        parts += _section(f"backend {name}", _backend(backend, places))
    return "\n".join(parts) + "\n"


def backends(plan: Plan) -> dict[str, Backend]:
    """Return the plan's backends by their names in the configuration."""
    served = set(plan.open)
    routes = (route for route in plan.routes if route.entry in served)
    found = {backend for route in routes for _, backend in route.backends}
    return {backend_name(backend): backend for backend in (*found, _NOWHERE)}


def name_of(entry: Entry) -> str:
    return f"{entry.front}:{entry.port}"


def backend_name(backend: Backend) -> str:
    where = ":".join(map(str, backend.service)) if backend.service else "answer"
    if backend == Backend(backend.service):
        return where
    return f"{where}:{hashlib.sha256(repr(backend).encode()).hexdigest()[:32]}"


def certificate_list(certificates: Iterable[Certificate], entry: Entry) -> str:
    """Return the HAProxy `crt-list` for a frontend, which maps certificate files to host names."""
    return "".join(
        f"{file_of(each.secret)} {' '.join(each.names[at : at + _NAMES_PER_LINE]) or '!*'}\n"
        for each in certificates
        if each.entry == entry
        for at in range(0, len(each.names) or 1, _NAMES_PER_LINE)
    )


def file_of(secret: str) -> str:
    """Return the path of a Secret's certificate file, relative to HAProxy's directory.

    The name is a hash, because the Secret's namespace and name may be too long for a file name.
    """
    return f"certificates/{hashlib.sha256(secret.encode()).hexdigest()}.pem"


def list_of(entry: Entry) -> str:
    return f"certificates/{name_of(entry)}.list"


def _section(title: str, lines: Iterable[str]) -> list[str]:
    return [title, *(f"    {line}" for line in lines)]


def _frontend(plan: Plan, entry: Entry, sockets: Sequence[str]) -> Iterator[str]:
    secure = plan.entries[entry]
    for socket in sockets:
        yield f"bind {socket}{_tls(plan, entry) if secure else ''}"
    scheme = "https" if secure else "http"
    yield from _ABOUT_CLIENT.format(port=entry.port, scheme=scheme).splitlines()
    routes = plan.routes_by_entry.get(entry, ())
    if any(route.match.normalized or route.match.ambiguous for route in routes):
        yield from conditions.NORMALIZATION
    known: dict[str, str] = {}
    for route in routes:
        yield from _choice(route, known)
    yield f"default_backend {backend_name(_NOWHERE)}"


def _tls(plan: Plan, entry: Entry) -> str:
    default = any(each.default for each in plan.certificates if each.entry == entry)
    strict = "" if default else " strict-sni"
    return f" ssl{strict} crt-list {list_of(entry)} alpn h2,http/1.1"


def _choice(route: Route, known: dict[str, str]) -> Iterator[str]:
    """Yield a route's HAProxy ACLs and the rules that select its backend.

    `known` maps the conditions that are already declared to their ACL names, and is updated.
    """
    names = []
    for condition in conditions.of(route.match):
        if condition not in known:
            known[condition] = f"is-{len(known)}"
            yield f"acl {known[condition]} {condition.removeprefix('!')}"
        names.append(("!" if condition.startswith("!") else "") + known[condition])
    left = sum(weight for weight, _ in route.backends)
    for weight, backend in route.backends:
        if weight:
            share = [f"{{ rand({left}) lt {weight} }}"] if weight < left else []
            needed = " ".join([*names, *share])
            yield f"use_backend {backend_name(backend)}{f' if {needed}' if needed else ''}"
        left -= weight


def _backend(backend: Backend, places: Mapping[ServicePort, Places]) -> Iterator[str]:
    for action in backend.actions:
        yield from actions.lines(action)
    if backend.timeout_s:
        yield _timeout("server", backend.timeout_s)
    if backend.timeout_s > _TUNNEL_S:
        yield _timeout("tunnel", backend.timeout_s)
    if backend.connect_timeout_s:
        yield _timeout("connect", backend.connect_timeout_s)
    if backend.service is not None:
        yield from servers.lines(places[backend.service])


def _timeout(name: str, timeout_s: float) -> str:
    return f"timeout {name} {max(1, round(min(timeout_s, _TIMEOUT_MAX_S) * 1000))}ms"
