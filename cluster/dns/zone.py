"""The DNS records of a cluster's Services, endpoints and pods.

The records follow version 1.1.0 of the Kubernetes DNS-based service discovery specification. Values
are written as in a zone file: an address for A and AAAA, a name for CNAME and PTR, and `PRIORITY
WEIGHT PORT NAME` for SRV. This module performs no I/O.
"""

from __future__ import annotations

import contextlib
import ipaddress
import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from cluster.machinery import endpoints, ip_families, isolation, meta
from cluster.machinery.isolation import Problem
from cluster.machinery.meta import Object

SERVICE_LABEL = "kubernetes.io/service-name"
SCHEMA_VERSION = "1.1.0"

RECORDS_MAX = 50_000
"""Per Service. The ports and addresses of a headless Service multiply."""

Names = Mapping[str, Mapping[str, Iterable[str]]]


@dataclass(frozen=True)
class Answer:
    """The result of a DNS lookup. `values` holds the records of type `type_`, which may be
    CNAME.

    If there are no values, `exists` distinguishes NODATA (True) from NXDOMAIN (False).
    """

    exists: bool
    type_: str = "A"
    values: tuple[str, ...] = ()


class Zone:
    """The DNS records under `domain`. Names are in lower case, without the trailing dot."""

    def __init__(self, domain: str, names: Names) -> None:
        self.domain = domain
        self._names = names

    def is_mine(self, name: str) -> bool:
        """Whether this zone is authoritative for the name."""
        return name == self.domain or name.endswith("." + self.domain)

    def answer(self, name: str, type_: str) -> Answer:
        """Look up a name in this zone, or the reverse name of an address."""
        records = self._names.get(name)
        if records is None:
            records = self._pod_record(name)
        if records is None:
            return Answer(False)
        if type_ not in records and "CNAME" in records:
            return Answer(True, "CNAME", tuple(records["CNAME"]))
        return Answer(True, type_, tuple(records.get(type_, ())))

    def reverse(self, name: str) -> Answer | None:
        """Look up an `in-addr.arpa` or `ip6.arpa` name. Return None if the address is unknown."""
        return self.answer(name, "PTR") if name in self._names else None

    def _pod_record(self, name: str) -> Mapping[str, list[str]] | None:
        """Resolve `127-8-1-2.NAMESPACE.pod.DOMAIN`, or its IPv6 form, to the address it encodes."""
        labels = name.removesuffix("." + self.domain).split(".")
        if len(labels) != 3 or labels[2] != "pod":
            return None
        for separator in (".", ":"):
            with contextlib.suppress(ValueError):
                address = str(ipaddress.ip_address(labels[0].replace("-", separator)))
                return {_type_of(address): [address]}
        return None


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
        return Zone(self._domain, self._merged())

    def _of(self, service: Object, slices: list[Object]) -> _ServiceRecords:
        known = self._records.get(meta.key(service))
        if known is not None and (known.service, known.slices) == (service, slices):
            return known
        return _ServiceRecords(service, slices, self._domain)

    def _merged(self) -> Names:
        """Merge the records of all Services into one mapping.

        Only reverse names can conflict. The PTR record of a cluster IP overrides those of endpoints
        with the same address.
        """
        domain = self._domain
        names: dict[str, Mapping[str, Iterable[str]]] = {
            domain: {},
            f"svc.{domain}": {},
            f"pod.{domain}": {},
            f"dns-version.{domain}": {"TXT": [SCHEMA_VERSION]},
        }
        pointers: dict[str, list[str]] = defaultdict(list)
        for each in self._records.values():
            for reverse, target in each.endpoint_pointers:
                pointers[reverse].append(target)
        names |= {reverse: {"PTR": targets} for reverse, targets in pointers.items()}
        for each in self._records.values():
            names |= each.names
        return names


class _TooManyRecords(Exception):
    pass


class _ServiceRecords:
    """The DNS records of one Service. `error` explains why records are missing, if any are."""

    def __init__(self, service: Object, slices: list[Object], domain: str) -> None:
        self.service, self.slices, self.error = service, slices, ""
        self.names: dict[str, dict[str, dict[str, None]]] = {}
        self.endpoint_pointers: dict[tuple[str, str], None] = {}
        self._domain, self._count = domain, 0
        try:
            self._add()
        except _TooManyRecords:
            limit = f"only the first {RECORDS_MAX} DNS records of the Service are served"
            self.error = f"{limit}; reduce its ports or endpoints"
        except Exception as error:  # One unforeseen object must not take down the whole zone.
            self.error = (
                f"failed to build the DNS records of the Service: {error!r}; check its spec"
            )

    def _put(self, name: str, type_: str, value: str) -> None:
        self._count += 1
        if self._count > RECORDS_MAX:
            raise _TooManyRecords
        self._create(name.lower()).setdefault(type_, {})[value] = None

    def _create(self, name: str) -> dict[str, dict[str, None]]:
        """Add a DNS name and its parent names to the zone, and return the name's records.

        The parent names must exist even though they have no records.
        """
        parent = name.partition(".")[2]
        if parent not in self.names and parent.endswith(f".svc.{self._domain}"):
            self._create(parent)
        return self.names.setdefault(name, {})

    def _add(self) -> None:
        metadata, spec = self.service["metadata"], self.service["spec"]
        name = f"{metadata['name']}.{metadata['namespace']}.svc.{self._domain}"
        if spec.get("type") == "ExternalName":
            self._put(name, "CNAME", spec["externalName"].rstrip("."))
        elif spec.get("clusterIP") == "None":
            self._add_headless(name)
        elif addresses := ip_families.of_service(self.service):
            for address in addresses:
                self._put(name, _type_of(address), address)
                self._put(reverse_name(address), "PTR", name)
            self._add_srv(name, _named(spec.get("ports") or ()), name)

    def _add_srv(self, service: str, ports: Sequence[Object], target: str) -> None:
        for port in ports:
            name = f"_{port['name']}._{port.get('protocol', 'TCP').lower()}.{service}"
            self._put(name, "SRV", f"0 100 {port['port']} {target}")

    def _add_headless(self, service: str) -> None:
        """Add the records of a headless Service.

        Address records are added first, so that SRV records are dropped first when the record limit
        is reached.
        """
        self._create(service.lower())  # The name exists even without endpoints.
        targets = [self._add_endpoints(service, item) for item in self.slices]
        for item, names in zip(self.slices, targets, strict=True):
            ports = _named(item.get("ports") or ())
            for name in names:
                self._add_srv(service, ports, name)

    def _add_endpoints(self, service: str, item: Object) -> list[str]:
        """Add the addresses of a slice, and return the names of its endpoints."""
        names = []
        for endpoint in filter(endpoints.is_ready, item.get("endpoints") or ()):
            for address in endpoint.get("addresses") or ():
                own = f"{endpoint.get('hostname') or re.sub('[.:]', '-', address)}.{service}"
                self._put(service, _type_of(address), address)
                self._put(own, _type_of(address), address)
                if endpoint.get("hostname"):
                    self.endpoint_pointers[reverse_name(address), own] = None
                names.append(own)
        return names


def _named(ports: Iterable[Object]) -> list[Object]:
    return [port for port in ports if port.get("name") and endpoints.is_port(port.get("port"))]
