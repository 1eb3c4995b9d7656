"""Resolves the ports, host names and certificates of Gateway listeners.

This module performs no I/O.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass

from cluster.ingress.gateway.conditions import Condition, holds
from cluster.ingress.gateway.snapshot import GROUP, ReferencedObject, Snapshot
from cluster.ingress.references import Missing, key_pair
from cluster.ingress.registration import front_of
from cluster.ingress.routes import Certificate, Entry, Owner
from cluster.machinery import selectors
from cluster.machinery.errors import BadRequest
from cluster.machinery.isolation import age
from cluster.machinery.meta import Object

ROUTE = "HTTPRoute"
PORTS_MAX = 500
"""Per namespace. Each port of a Gateway takes a NodePort and a socket of HAProxy."""
_PROTOCOLS = {"HTTP": False, "HTTPS": True}
"""The supported protocols, and whether each uses TLS."""


@dataclass(frozen=True)
class Listener:
    """A Gateway listener. `said` holds the status conditions that are the same on all nodes."""

    gateway: Object
    spec: Object
    said: tuple[Condition, ...]
    certificates: tuple[Certificate, ...] = ()

    @property
    def entry(self) -> Entry:
        return _entry(self.gateway, self.spec)

    @property
    def host(self) -> str:
        return self.spec.get("hostname") or ""

    @property
    def is_secure(self) -> bool:
        return _PROTOCOLS.get(self.spec["protocol"], False)

    @property
    def is_served(self) -> bool:
        """Whether the listener is accepted and, for TLS, has at least one valid certificate."""
        accepted = holds(self.said, "Accepted")
        return accepted and (not self.is_secure or bool(self.certificates))

    @property
    def kinds(self) -> list[Object]:
        """The supported route kinds that the listener allows."""
        wanted = (self.spec.get("allowedRoutes") or {}).get("kinds") or [{"kind": ROUTE}]
        has = any(each["kind"] == ROUTE and each.get("group", GROUP) == GROUP for each in wanted)
        return (
            [{"group": GROUP, "kind": ROUTE}] if has and self.spec["protocol"] in _PROTOCOLS else []
        )

    def allows(self, route: Object, world: Snapshot) -> bool:
        allowed = (self.spec.get("allowedRoutes") or {}).get("namespaces") or {}
        namespace = route["metadata"]["namespace"]
        match allowed.get("from", "Same"):
            case "All":
                chosen = True
            case "Selector":
                chosen = _selects(allowed.get("selector"), world.namespaces.get(namespace))
            case _:
                chosen = namespace == self.gateway["metadata"]["namespace"]
        return chosen and bool(self.kinds)


def _entry(gateway: Object, spec: Object) -> Entry:
    return Entry(front_of(gateway), int(spec["port"]))


def _selects(selector: Object | None, namespace: Object | None) -> bool:
    try:
        found = selectors.from_object(selector)
    except BadRequest:
        return False
    return namespace is not None and found.matches(namespace["metadata"].get("labels"))


def listeners(world: Snapshot) -> Iterator[Listener]:
    """Yield the listeners of all Gateways that raykube manages."""
    used = Counter[str]()
    for gateway in world.own_gateways:
        protocols: dict[int, bool] = {}
        specs, namespace = gateway["spec"].get("listeners") or (), gateway["metadata"]["namespace"]
        used[namespace] += len({spec["port"] for spec in specs})
        for spec in specs:
            if used[namespace] <= PORTS_MAX:
                yield _listener(gateway, spec, world, protocols)
            else:
                text = f"the Gateways of this namespace have more than {PORTS_MAX} ports; use fewer"
                yield Listener(
                    gateway, spec, (Condition("Accepted", False, "PortUnavailable", text),)
                )


def invalid_parameters(gateway: Object) -> Condition | None:
    if not (gateway["spec"].get("infrastructure") or {}).get("parametersRef"):
        return None
    text = "raykube's Gateways take no parameters; remove infrastructure.parametersRef"
    return Condition("Accepted", False, "InvalidParameters", text)


def _validates_clients(gateway: Object, port: int) -> bool:
    frontend = (gateway["spec"].get("tls") or {}).get("frontend") or {}
    by_port = {each["port"]: each["tls"] for each in frontend.get("perPort") or ()}
    return bool(by_port.get(port, frontend.get("default") or {}).get("validation"))


def _listener(gateway: Object, spec: Object, world: Snapshot, ports: dict[int, bool]) -> Listener:
    protocol, port = spec["protocol"], int(spec["port"])
    if refusal := invalid_parameters(gateway):
        return Listener(gateway, spec, (refusal,))
    if protocol not in _PROTOCOLS:
        text = f"protocol {protocol} is not supported; use HTTP or HTTPS"
        return Listener(gateway, spec, (Condition("Accepted", False, "UnsupportedProtocol", text),))
    secure = _PROTOCOLS[protocol]
    if secure and _validates_clients(gateway, port):  # Serving it would admit every client.
        text = "client certificates cannot be validated; remove tls.frontend to admit all clients"
        return Listener(gateway, spec, (Condition("Accepted", False, "UnsupportedValue", text),))
    if ports.setdefault(port, secure) != secure:
        text = f"port {port} is already used by a listener with another protocol"
        taken = Condition("Accepted", False, "PortUnavailable", text)
        return Listener(
            gateway, spec, (taken, Condition("Conflicted", True, "ProtocolConflict", text))
        )
    accepted = (
        Condition("Accepted", True, "Accepted"),
        Condition("Conflicted", False, "NoConflicts"),
    )
    certificates, problems = _certificates(gateway, spec, world) if secure else ([], [])
    problems += _wrong_kinds(spec)
    resolved = problems[0] if problems else Condition("ResolvedRefs", True, "ResolvedRefs")
    return Listener(gateway, spec, (*accepted, resolved), tuple(certificates))


def _wrong_kinds(spec: Object) -> list[Condition]:
    kinds = (spec.get("allowedRoutes") or {}).get("kinds") or ()
    wrong = [each["kind"] for each in kinds if each["kind"] != ROUTE]
    text = f"{', '.join(wrong)}: only {ROUTE} is supported"
    return [Condition("ResolvedRefs", False, "InvalidRouteKinds", text)] if wrong else []


def _certificates(
    gateway: Object, spec: Object, world: Snapshot
) -> tuple[list[Certificate], list[Condition]]:
    """Return a listener's valid certificates, and conditions for the invalid ones."""
    tls, found, problems = spec.get("tls") or {}, [], []
    if tls.get("mode", "Terminate") != "Terminate":
        text = f"TLS mode {tls['mode']} is not supported; use Terminate"
        return [], [Condition("ResolvedRefs", False, "InvalidCertificateRef", text)]
    for reference in tls.get("certificateRefs") or ():
        try:
            found.append(_certificate(gateway, spec, reference, world))
        except _Refused as error:
            problems.append(error.said)
    return found, problems


class _Refused(Exception):
    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.said = Condition("ResolvedRefs", False, reason, message)


def _certificate(gateway: Object, spec: Object, reference: Object, world: Snapshot) -> Certificate:
    namespace = gateway["metadata"]["namespace"]
    secret = ReferencedObject.of(reference, "Secret", namespace)
    if secret is None:
        raise _Refused("InvalidCertificateRef", f"{reference.get('kind')} is no Secret")
    if not world.grants_from("Gateway", namespace, secret):
        raise _Refused(
            "RefNotPermitted", f"no ReferenceGrant lets Gateways use Secret {secret.key}"
        )
    try:
        pem, names = key_pair(world.known.secrets, secret.key)
    except Missing as error:
        raise _Refused("InvalidCertificateRef", str(error)) from None
    host = spec.get("hostname")
    return Certificate(
        _entry(gateway, spec),
        secret.key,
        (host.lower(),) if host else names,
        pem,
        default=not host,
        age=age(gateway),
        owner=Owner.of("Gateway", gateway),
    )
