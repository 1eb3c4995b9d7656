"""Translates an Ingress to routes and certificates. This module performs no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace

from cluster.ingress import checks, nginx, patterns
from cluster.ingress.quoting import UnusableText
from cluster.ingress.references import Missing, ReferenceTargets, key_pair, service_port
from cluster.ingress.registration import INGRESS
from cluster.ingress.routes import (
    CHOICES_MAX,
    Backend,
    Certificate,
    Entry,
    Match,
    Owner,
    PatternRewrite,
    Problem,
    Redirect,
    RedirectTo,
    Reply,
    Route,
    closed,
)
from cluster.machinery import isolation
from cluster.machinery.meta import Object

HTTP, HTTPS = Entry(INGRESS, 80), Entry(INGRESS, 443)
ENTRIES = {HTTP: False, HTTPS: True}
"""The entries that all Ingresses share, and whether each uses TLS."""
CONTROLLER = "raykube.dev/ingress"
"""The controller name of the IngressClasses that raykube serves."""
NO_REDIRECT = "raykube.dev/ssl-redirect"
"""Set this annotation to "false" to serve HTTP in addition to HTTPS."""
_CLASS = "kubernetes.io/ingress.class"
_DEFAULT = "ingressclass.kubernetes.io/is-default-class"
_TO_HTTPS = Backend(actions=(Redirect(308, "https"),))
_AMBIGUOUS = Backend(actions=(Reply(400, "The path has dot segments or invalid encoding."),))
NOT_SERVED = "NotServed"
_PROBLEMS_MAX = 20
_GUARD_BYTES_MAX = 2_000_000
"""Each backend repeats the source ranges and users of its Ingress."""
_UNAVAILABLE = Backend(actions=(Reply(503, "The Service of this address cannot be reached."),))


@dataclass
class ParsedIngress:
    """The routes and certificates of an Ingress, and the problems with its unsupported parts."""

    routes: list[Route] = field(default_factory=list)
    certificates: list[Certificate] = field(default_factory=list)
    problems: list[Problem] = field(default_factory=list)


def is_ours(ingress: Object, classes: Iterable[Object]) -> bool:
    """Whether raykube serves an Ingress, by class, legacy annotation or default class."""
    annotations = ingress["metadata"].get("annotations") or {}
    name = ingress["spec"].get("ingressClassName") or annotations.get(_CLASS)
    ours = [each for each in classes if each["spec"].get("controller") == CONTROLLER]
    if name:
        return any(each["metadata"]["name"] == name for each in ours)
    return any(is_default(each) for each in ours)


def is_default(ingress_class: Object) -> bool:
    return (ingress_class["metadata"].get("annotations") or {}).get(_DEFAULT) == "true"


def class_object(name: str, *, default: bool) -> Object:
    annotations = {_DEFAULT: "true"} if default else {}
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "IngressClass",
        "metadata": {"name": name, "annotations": annotations},
        "spec": {"controller": CONTROLLER},
    }


def wanted(ingress: Object, known: ReferenceTargets) -> ParsedIngress:
    """Translate an Ingress into routes and certificates. Never raises."""
    try:
        return _IngressParser(ingress, known).all()
    except Exception as error:  # One unforeseen object must not stop the updates of all Ingresses.
        message = f"failed to translate the Ingress: {error!r}; check its spec"
        return ParsedIngress(problems=[Problem(NOT_SERVED, message)])


class _IngressParser:
    def __init__(self, ingress: Object, known: ReferenceTargets) -> None:
        self._ingress, self._known, self._spec = ingress, known, ingress["spec"]
        self._namespace: str = ingress["metadata"]["namespace"]
        self._age, self._owner = isolation.age(ingress), Owner.of("Ingress", ingress)
        self._given = given = nginx.own(ingress)
        switches = (
            (ingress["metadata"].get("annotations") or {}).get(NO_REDIRECT),
            given.get("ssl-redirect"),
        )
        self._redirects = "false" not in switches
        self._always_redirects = nginx.is_true(given.get("force-ssl-redirect"))
        tls = self._spec.get("tls") or ()
        self._secure_hosts = {host for each in tls for host in each.get("hosts") or ("",)}
        self._options, self._is_closed = nginx.Options(), False
        self._found = ParsedIngress()

    def all(self) -> ParsedIngress:
        rules = [*self._rules()]
        if (size := len(rules) + len(self._spec.get("tls") or ())) > CHOICES_MAX // 2:
            limit = f"it has {size} paths and TLS entries (limit: {CHOICES_MAX // 2})"
            self._problem(NOT_SERVED, f"the Ingress is not served: {limit}; split it")
            return self._found
        self._read_annotations(rules)
        hosts = [*dict.fromkeys(match.host for match, _ in rules)]
        for entry in self._spec.get("tls") or ():
            self._certify(entry, hosts)
        for host in hosts:
            self._add_for_host(host)
        for match, backend in rules:
            self._add_rule(match, self._backend(backend))
        if backend := self._spec.get("defaultBackend"):
            self._add(Match(), self._annotated(self._backend(backend)), last=True)
        return self._found

    @property
    def _is_guarded(self) -> bool:
        return self._is_closed or bool(self._options.guards)

    def _read_annotations(self, rules: list[tuple[Match, Object]]) -> None:
        try:
            options = nginx.read(self._ingress, self._known)
            backends = {(options.use_regex and match.path, repr(each)) for match, each in rules}
            if len(backends) * len(repr(options.guards)) > _GUARD_BYTES_MAX:
                raise UnusableText(
                    "too many paths share this many source ranges and users; use fewer"
                )
            self._options = options
        except UnusableText as error:
            self._is_closed = True
            is_local = isinstance(error, nginx.ClientsHidden)
            self._problem(NOT_SERVED, f"the Ingress responds with 503: {error}", is_local=is_local)
        else:
            if names := nginx.ignored(self._given):
                self._problem("AnnotationIgnored", f"not implemented: {', '.join(names)}")

    def _rules(self) -> Iterator[tuple[Match, Object]]:
        for rule in self._spec.get("rules") or ():
            for entry in (rule.get("http") or {}).get("paths") or ():
                exact = entry.get("pathType") == "Exact"
                match = Match(rule.get("host") or "", entry.get("path") or "/", exact)
                yield match, entry["backend"]

    def _certify(self, entry: Object, routed: Iterable[str]) -> None:
        """Add the certificate of one `spec.tls` entry for the hosts that it lists.

        If the entry lists no hosts, the names in the certificate are used. Routed hosts that a
        wildcard covers are also claimed by name, because a newer Ingress could otherwise take them
        over with an exact match.
        """
        secret = f"{self._namespace}/{entry.get('secretName') or ''}"
        hosts = tuple(host.lower() for host in entry.get("hosts") or ())
        try:
            pem, names = key_pair(self._known.secrets, secret)
        except Missing as error:
            self._problem("TLSNotServed", f"{', '.join(hosts[:3]) or 'TLS'}: {error}")
            return
        names = hosts or names
        wildcards = {name for name in names if name.startswith("*.")}
        covered = [host for host in routed if _wildcard(host) in wildcards] if wildcards else []
        found = Certificate(
            HTTPS, secret, (*names, *covered), pem, not hosts, self._age, self._owner
        )
        self._found.certificates.append(found)

    def _backend(self, backend: Object) -> Backend:
        service = backend.get("service")
        if service is None:
            resource = backend.get("resource") or {}
            what = f"{resource.get('kind')} {resource.get('name')}"
            self._problem("BackendNotServed", f"{what} is not a Service; backends must be Services")
            return _UNAVAILABLE
        port = service.get("port") or {}
        try:
            named = port.get("number") or port.get("name") or ""
            found = service_port(self._known.services, self._namespace, service["name"], named)
        except Missing as error:
            self._problem("BackendNotServed", str(error))
            return _UNAVAILABLE
        return Backend(found)

    def _annotated(self, backend: Backend, *rewrites: PatternRewrite) -> Backend:
        options = self._options
        done = (*options.guards, *options.actions, *rewrites, *backend.actions)
        return Backend(backend.service, done, options.timeout_s, options.connect_timeout_s)

    def _add_for_host(self, host: str) -> None:
        if self._is_guarded:
            self._add(Match(host, ambiguous=True), _AMBIGUOUS)
        if root := self._options.app_root:
            self._add(Match(host, exact=True), Backend(actions=(RedirectTo(302, root),)))

    def _add_rule(self, match: Match, backend: Backend) -> None:
        if not nginx.uses_regex(self._given):
            self._add(match, self._annotated(backend))
            return
        pattern = re.escape(match.path) if match.exact else match.path
        match = match if match.exact else replace(match, pattern=pattern)
        try:
            patterns.validate(pattern)
        except UnusableText as error:
            self._problem("PathNotServed", f"{match.host}{match.path[:200]}: {error}")
            if self._is_guarded:
                self._add(replace(match, pattern=patterns.literal_prefix(pattern)), _UNAVAILABLE)
            return
        rewrite = PatternRewrite(pattern, self._options.rewrite_target)
        self._add(match, self._annotated(backend, rewrite))

    def _add(self, match: Match, backend: Backend, *, last: bool = False) -> None:
        secure = self._is_secure(match.host)
        route = Route(HTTP, match, ((1, backend),), self._age, last, self._owner)
        try:
            checks.check(route)
        except UnusableText as error:
            self._problem("PathNotServed", f"{match.host}{match.path[:200]}: {error}")
            return
        redirects = self._always_redirects or (secure and self._redirects)
        routes = [replace(route, backends=((1, _TO_HTTPS),)) if redirects else route]
        if secure or (self._spec.get("tls") and not match.host):
            routes.append(replace(route, entry=HTTPS))
        if self._is_guarded and not match.ambiguous:
            # Pods decode paths, so /%61dmin and //admin need the same protection as /admin.
            routes += [replace(each, match=replace(match, normalized=True)) for each in routes]
        self._found.routes += map(closed, routes) if self._is_closed else routes

    def _is_secure(self, host: str) -> bool:
        """Whether a TLS entry covers this host.

        An entry without hosts covers every host, because browsers check the certificate's names
        themselves.
        """
        return not self._secure_hosts.isdisjoint(("", host, _wildcard(host)))

    def _problem(self, reason: str, message: str, *, is_local: bool = False) -> None:
        problem = Problem(reason, message, is_local)
        problems = self._found.problems
        if problem not in problems and len(problems) < _PROBLEMS_MAX:
            problems.append(problem)


def _wildcard(host: str) -> str:
    return f"*.{host.partition('.')[2]}"
