"""Generates the iptables rules for one address and port of a Service."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence

from cluster.machinery import ip_families
from cluster.machinery.endpoints import Backend
from cluster.netfilter.objects import Element, Objects
from cluster.proxy.iptables.chains import MARKED, Names
from cluster.proxy.node_ranges import NodeRanges
from cluster.proxy.rules import Frontend, Rule

_COMMENT_MAX = 255


def objects(frontend: Frontend, rule: Rule, ranges: NodeRanges) -> Objects:
    """Return the iptables rules of one frontend.

    Each frontend has its own chains, so it can be updated independently.
    """
    return _OfFrontend(frontend, rule, ranges).objects()


def admission(frontend: Frontend, ranges: NodeRanges) -> Objects:
    """Return the rule that lets pods reach a frontend of IPVS, which the first node manages."""
    element = f"filter/{Names(ranges).balanced}", _destination(frontend)
    return Objects({element: "-j ACCEPT"} if ranges.is_first else {})


def _destination(frontend: Frontend) -> str:
    protocol, host = frontend.protocol.lower(), ip_families.alone(frontend.host)
    return f"-d {host} -p {protocol} -m {protocol} --dport {frontend.port}"


class _OfFrontend:
    def __init__(self, frontend: Frontend, rule: Rule, ranges: NodeRanges) -> None:
        self._rule, self._ranges, self._names = rule, ranges, Names(ranges)
        self._protocol = protocol = frontend.protocol.lower()
        self._to = _destination(frontend)
        self._id = f"{protocol} {frontend.host} {frontend.port}"

    def objects(self) -> Objects:
        start = f"{self._to} -m conntrack --ctstate NEW"
        refused: Element = (f"filter/{self._names.refused}", start)
        rule = self._rule
        if not rule.reachable:
            return Objects({} if rule.at_node else {refused: "-j REJECT"})
        chains = {self._chain("SVC"): tuple(self._ways())}
        if rule.inside is not None:
            chains[self._chain("INS")] = tuple(self._choice(rule.inside.backends))
        for backend in rule.reachable:
            chains[self._chain("SEP", backend)] = tuple(self._endpoint(backend))
        elements = dict(self._entries())
        if rule.sources:
            elements[refused] = "-j DROP"
        elif not rule.backends and not rule.at_node:
            elements[refused] = "-j REJECT"
        return Objects(elements, {f"nat/{name}": lines for name, lines in chains.items()})

    def _chain(self, kind: str, backend: Backend | None = None) -> str:
        return f"{self._names.own}{kind}-{_hash(self._id, backend)}"

    def _entries(self) -> Iterator[tuple[Element, str]]:
        """Yield the rules that jump to the Service's chain, one for each allowed source range.

        Traffic from other sources matches none of them and is rejected later.
        """
        names = self._names
        where = f"nat/{names.ports if self._rule.at_node else names.services}"
        why = f'-m comment --comment "{self._rule.owner[:_COMMENT_MAX]}" -j {self._chain("SVC")}'
        for source in self._rule.sources or [""]:
            yield (where, f"-s {source} {self._to}" if source else self._to), why

    def _ways(self) -> Iterator[str]:
        if self._rule.inside is not None:
            inside = self._chain("INS")
            if self._rule.inside.pods:
                yield f"-s {self._rule.inside.pods} -g {inside}"
            yield f"-m addrtype --src-type LOCAL -g {inside}"
        yield from self._choice(self._rule.backends)

    def _choice(self, backends: Sequence[Backend]) -> Iterator[str]:
        """Yield rules that pick the client's sticky endpoint, or else a uniformly random one."""
        if self._rule.affinity_s is not None:
            for backend in backends:
                known = f"-m recent --name {self._clients(backend)} --rcheck"
                time = f"--seconds {self._rule.affinity_s:.0f} --reap"
                yield f"{known} {time} -j {self._chain('SEP', backend)}"
        for at, backend in enumerate(backends):
            left = len(backends) - at
            draw = f"-m statistic --mode random --probability {1 / left:.10f} " if left > 1 else ""
            yield f"{draw}-j {self._chain('SEP', backend)}"

    def _endpoint(self, backend: Backend) -> Iterator[str]:
        itself = (
            f"-s {ip_families.alone(backend.host)} " if self._ranges.is_pod(backend.host) else ""
        )
        yield f"{itself}-j MARK --set-xmark {MARKED}"
        remember = f"-m recent --name {self._clients(backend)} --set "
        yield (
            f"-p {self._protocol} {remember if self._rule.is_sticky else ''}"
            f"-j DNAT --to-destination {ip_families.host_port(backend.host, backend.port)}"
        )

    def _clients(self, backend: Backend) -> str:
        """Return the name of an endpoint's `recent` list of sticky clients.

        The list is shared by all addresses of the Service and all nodes on the host.
        """
        return f"RK-{_hash(self._ranges.all_pods, self._rule.owner, backend)}"


def _hash(*parts: object) -> str:
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:12]
