"""The DNS records of a cluster's Services, endpoints and pods.

The records are those of CoreDNS's kubernetes plugin, which extends version 1.1.0 of the Kubernetes
DNS specification. Values are written as in a zone file: an address for A and AAAA, a name for
CNAME, NS and PTR, and `PRIORITY WEIGHT PORT NAME` for SRV. This module performs no I/O.
"""

from __future__ import annotations

import contextlib
import ipaddress
import itertools
import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from cluster.machinery import endpoints, ip_families, isolation, meta
from cluster.machinery.isolation import Problem
from cluster.machinery.meta import Object

SERVICE_LABEL = "kubernetes.io/service-name"
SCHEMA_VERSION = "1.1.0"

RECORDS_MAX = 50_000
"""The SRV records of one name. The ports and addresses of a headless Service multiply."""

_NAME_SERVER = "kube-dns.kube-system.svc"


@dataclass(frozen=True)
class Answer:
    """The result of a DNS lookup. `values` holds the records of type `type_`, which may be
    CNAME.

    If there are no values, `exists` distinguishes NODATA (True) from NXDOMAIN (False).
    """

    exists: bool
    type_: str = "A"
    values: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class _Hosts:
    """Pairs of a name and an address that have the same ports."""

    addresses: Sequence[tuple[str, str]]
    ports: Sequence[Object] = ()


class Zone:
    """The DNS records under `domain`. Names are in lower case, without the trailing dot.

    Records are derived for each query, so a change costs no time for other Services' endpoints.
    """

    def __init__(self, domain: str, services: Iterable[_ServiceRecords]) -> None:
        self.domain = domain
        self._services = {service.name: service for service in services}

    def is_mine(self, name: str) -> bool:
        """Whether this zone is authoritative for the name."""
        return name == self.domain or name.endswith("." + self.domain)

    def lacks_service(self, name: str) -> bool:
        """Whether the name belongs to a Service that this cluster does not have."""
        suffix = f".svc.{self.domain}"
        labels = name.removesuffix(suffix).split(".")
        if not name.endswith(suffix) or len(labels) < 2:
            return False
        return ".".join(labels[-2:]) + suffix not in self._services

    def answer(self, name: str, type_: str) -> Answer:
        """Look up a name in this zone."""
        match name.removesuffix(self.domain).split(".")[:-1]:
            case [*prefix, service, namespace, "svc"]:
                records = self._services.get(f"{service}.{namespace}.svc.{self.domain}")
                return records.answer(prefix, type_) if records else Answer(False)
            case [label, _, "pod"] if address := _address_in(label):
                return _answer([_Hosts([(name, address)])], type_)
            case ["ns", "dns"]:
                return self.answer(f"{_NAME_SERVER}.{self.domain}", type_)
            case ["dns-version"] if type_ == "TXT":
                return Answer(True, type_, (SCHEMA_VERSION,))
            case [] if type_ == "NS":
                return Answer(True, type_, (f"{_NAME_SERVER}.{self.domain}",))
            case [] if type_ == "SOA":
                return Answer(True, type_, (self.domain,))
            case [] | ["svc" | "pod" | "dns-version"] | [_, "svc" | "pod"]:
                return Answer(True, type_)
        return Answer(False)

    def reverse(self, name: str) -> Answer | None:
        """Look up an `in-addr.arpa` or `ip6.arpa` name. Return None if the address is unknown."""
        targets: list[str] = []
        for service in self._services.values():
            if name in service.cluster_ip_pointers:  # An endpoint cannot rename a cluster IP.
                return Answer(True, "PTR", (service.name,))
            targets += service.endpoint_pointers.get(name, ())
        return Answer(True, "PTR", tuple(dict.fromkeys(targets))) if targets else None


def _answer(groups: Sequence[_Hosts], type_: str) -> Answer:
    """Return the records of the hosts that a name selects. Without hosts, there is no such name."""
    if not any(group.addresses for group in groups):
        return Answer(False)
    if type_ == "SRV":
        weight = max(1, 100 // max(1, _srv_count(groups)))
        records = (
            f"0 {weight} {port['port']} {name}"
            for group in groups
            for name, _ in group.addresses
            for port in group.ports
        )
        return Answer(True, type_, tuple(dict.fromkeys(itertools.islice(records, RECORDS_MAX))))
    addresses = (ip for group in groups for _, ip in group.addresses if _type_of(ip) == type_)
    return Answer(True, type_, tuple(dict.fromkeys(addresses)))


def _srv_count(groups: Sequence[_Hosts]) -> int:
    return sum(len(group.addresses) * len(group.ports) for group in groups)


def _address_in(label: str) -> str:
    """Return the address that a label such as `10-8-1-2` or `fd00--2` encodes, or ""."""
    for separator in (".", ":"):
        with contextlib.suppress(ValueError):
            return str(ipaddress.ip_address(label.replace("-", separator)))
    return ""


def _label_of(address: str) -> str:
    label = re.sub("[.:]", "-", address.lower())
    return f"{label}0" if label.endswith("-") else label


def _type_of(address: str) -> str:
    return "AAAA" if ":" in address else "A"


def reverse_name(ip: str) -> str:
    return ipaddress.ip_address(ip).reverse_pointer


def build(services: Iterable[Object], slices: Iterable[Object], domain: str) -> Zone:
    """Build the zone from scratch."""
    return ZoneBuilder(domain).build(services, slices)


class ZoneBuilder:
    """Builds zones, caching each Service's records so that only changed Services are recomputed."""

    def __init__(self, domain: str) -> None:
        self._domain = domain
        self._records: dict[str, _ServiceRecords] = {}

    @property
    def problems(self) -> list[Problem]:
        """The errors of the Services whose DNS records are incomplete in the most recently built
        zone.
        """
        failed = (each for each in self._records.values() if each.error)
        return [Problem(each.service, "IncompleteDNSRecords", each.error) for each in failed]

    def build(self, services: Iterable[Object], slices: Iterable[Object]) -> Zone:
        by_service: dict[str, list[Object]] = defaultdict(list)
        for item in slices:
            owner = (item["metadata"].get("labels") or {}).get(SERVICE_LABEL)
            if owner and item.get("addressType") != "FQDN":
                by_service[f"{item['metadata']['namespace']}/{owner}"].append(item)
        self._records = {
            meta.key(each): self._of(each, by_service.get(meta.key(each), []))
            for each in sorted(services, key=isolation.age)
        }
        return Zone(self._domain, self._records.values())

    def _of(self, service: Object, slices: list[Object]) -> _ServiceRecords:
        known = self._records.get(meta.key(service))
        if known is not None and (known.service, known.slices) == (service, slices):
            return known
        return _ServiceRecords(service, slices, self._domain)


class _ServiceRecords:
    """The DNS records of one Service. `error` explains why records are missing, if any are."""

    def __init__(self, service: Object, slices: list[Object], domain: str) -> None:
        self.service, self.slices, self.error = service, slices, ""
        self.name = f"{service['metadata']['name']}.{meta.namespace(service)}.svc.{domain}"
        self.cluster_ip_pointers: set[str] = set()
        self.endpoint_pointers: dict[str, list[str]] = {}
        self._alias = ""
        self._hosts: list[_Hosts] = []
        """The hosts at the Service's own name: its cluster IPs, or else its ready endpoints."""
        self._endpoints: dict[str, list[_Hosts]] = {}
        try:
            self._add(service["spec"])
        except Exception as error:  # One unforeseen object must not take down the whole zone.
            self.error = (
                f"failed to build the DNS records of the Service: {error!r}; check its spec"
            )
        if _srv_count(self._hosts) > RECORDS_MAX:
            limit = f"only the first {RECORDS_MAX} SRV records at the Service's name are served"
            self.error = f"{limit}; reduce its ports or endpoints"

    def answer(self, prefix: Sequence[str], type_: str) -> Answer:
        """Look up the name that has the labels `prefix` before the Service's name."""
        match prefix:
            case [] if self._alias:
                return Answer(True, "CNAME", (self._alias,))
            case []:
                return _answer(self._hosts, type_)
            case ["_tcp" | "_udp" | "_sctp" as protocol]:
                # NXDOMAIN would mean that no name below this one exists (RFC 8020).
                return Answer(bool(self._hosts_with("", protocol)), type_)
            case [label]:
                return _answer(self._endpoints.get(label, ()), type_)
            case [port, protocol]:
                return _answer(self._hosts_with(port, protocol), type_)
        return Answer(False)

    def _hosts_with(self, name: str, protocol: str) -> list[_Hosts]:
        """Select hosts by port. Underscores are optional, and an empty value matches any port."""
        name, protocol = name.removeprefix("_"), protocol.removeprefix("_").upper()
        groups = []
        for group in self._hosts:
            ports = [port for port in group.ports if name in ("", port.get("name"))]
            if ports := [port for port in ports if protocol in ("", port.get("protocol", "TCP"))]:
                groups.append(_Hosts(group.addresses, ports))
        return groups

    def _add(self, spec: Object) -> None:
        if spec.get("type") == "ExternalName":
            self._alias = spec["externalName"].rstrip(".")
            return
        is_headless = spec.get("clusterIP") == "None"
        if not is_headless:
            addresses = ip_families.of_service(self.service)
            self.cluster_ip_pointers = set(map(reverse_name, addresses))
            self._hosts.append(_Hosts([(self.name, ip) for ip in addresses], _ports(spec)))
        for item in self.slices:
            hosts = self._add_endpoints(item)
            if is_headless:
                self._hosts.append(hosts)

    def _add_endpoints(self, item: Object) -> _Hosts:
        """Add the names of a slice's ready endpoints, and return these endpoints."""
        addresses, ports = [], _ports(item)
        for endpoint in filter(endpoints.is_ready, item.get("endpoints") or ()):
            for address in endpoint.get("addresses") or ():
                label = endpoint.get("hostname") or _label_of(address)
                name = f"{label}.{self.name}"
                self.endpoint_pointers.setdefault(reverse_name(address), []).append(name)
                self._endpoints.setdefault(label, []).append(_Hosts([(name, address)], ports))
                addresses.append((name, address))
        return _Hosts(addresses, ports)


def _ports(owner: Object) -> list[Object]:
    return [port for port in owner.get("ports") or () if endpoints.is_port(port.get("port"))]
