"""Builds DNS replies from a query and a zone, using dnslib for the wire format.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import dnslib

from cluster.dns.zone import Answer, Zone

TTL_S = 30
NEGATIVE_TTL_S = 5
PLAIN_UDP_SIZE_BYTES_MAX = 512
UDP_SIZE_BYTES_MAX = 1232

_MESSAGE_BYTES_MAX = 64_000
"""For records. A message has at most 65,535 bytes, including the header and the question."""
_RECORD_BYTES = {"A": 16, "AAAA": 28}

_REVERSE = (".in-addr.arpa", ".ip6.arpa")
_RDATA: dict[str, Callable[[str], Any]] = {
    "A": dnslib.A,
    "AAAA": dnslib.AAAA,
    "CNAME": dnslib.CNAME,
    "NS": dnslib.NS,
    "PTR": dnslib.PTR,
    "SOA": lambda domain: _authority(domain).rdata,
    "TXT": lambda text: dnslib.TXT([text.encode()]),
}


def name_of(query: Any) -> str:
    """Return the queried name in lower case, without the trailing dot."""
    return str(query.q.qname).rstrip(".").lower()


def type_of(query: Any) -> str:
    return str(dnslib.QTYPE.get(query.q.qtype))


def reply(query: Any, zone: Zone, rotation: int) -> Any | None:
    """Return the zone's reply, or None if the zone is not authoritative for the name."""
    name, type_ = name_of(query), type_of(query)
    if zone.is_mine(name):
        if type_ in ("AXFR", "IXFR"):
            return failure(query, dnslib.RCODE.REFUSED)
        return _reply_with(query, zone, zone.answer(name, type_), rotation)
    if name.endswith(_REVERSE) and type_ == "PTR":
        found = zone.reverse(name)
        return _reply_with(query, zone, found, rotation) if found else None
    return None


def _reply_with(query: Any, zone: Zone, answer: Answer, rotation: int) -> Any:
    message = query.reply(ra=1, aa=1)
    values = answer.values
    start = rotation % len(values) if values else 0
    values, room_bytes = _fitting(answer.type_, (*values[start:], *values[:start]))
    for value in values:
        rdata = _srv(value) if answer.type_ == "SRV" else _RDATA[answer.type_](value)
        message.add_answer(_record(query.q.qname, answer.type_, rdata, TTL_S))
    if not values:
        message.header.rcode = dnslib.RCODE.NOERROR if answer.exists else dnslib.RCODE.NXDOMAIN
        message.add_auth(_authority(zone.domain))
    if answer.type_ in ("SRV", "NS"):
        _add_targets(message, zone, values, room_bytes)
    _add_edns(query, message)
    return message


def _fitting(type_: str, values: tuple[str, ...]) -> tuple[tuple[str, ...], int]:
    """Return the values that fit into one DNS message, and the number of bytes still free."""
    room_bytes = _MESSAGE_BYTES_MAX
    for count, value in enumerate(values):
        size_bytes = _RECORD_BYTES.get(type_) or 14 + len(value)
        if size_bytes > room_bytes:
            return values[:count], 0
        room_bytes -= size_bytes
    return values, room_bytes


def is_success(encoded: bytes) -> bool:
    """Whether an encoded reply has the response code NOERROR."""
    return len(encoded) > 3 and encoded[3] & 0x0F == 0


def is_alias_only(message: Any) -> bool:
    """Whether the reply holds only a CNAME although the query was for another type."""
    is_alias = len(message.rr) == 1 and message.rr[0].rtype == dnslib.QTYPE.CNAME
    return is_alias and message.q.qtype != dnslib.QTYPE.CNAME


def question(name: str, query: Any) -> Any:
    """Build a query for `name` with the same type as `query`."""
    record = dnslib.DNSRecord(dnslib.DNSHeader(rd=1))
    record.add_question(dnslib.DNSQuestion(name, query.q.qtype))
    return record


def _record(name: Any, type_: str, rdata: Any, ttl_s: int) -> Any:
    return dnslib.RR(name, getattr(dnslib.QTYPE, type_), rdata=rdata, ttl=ttl_s)


def _srv(value: str) -> Any:
    priority, weight, port, target = value.split(" ")
    return dnslib.SRV(int(priority), int(weight), int(port), target)


def _add_targets(message: Any, zone: Zone, values: tuple[str, ...], room_bytes: int) -> None:
    """Add the addresses of SRV and NS targets as additional records, which saves a query."""
    for target in sorted({value.split(" ")[-1] for value in values}):
        for type_ in ("A", "AAAA"):
            answer = zone.answer(target.lower(), type_)
            for address in answer.values if answer.type_ == type_ else ():
                room_bytes -= _RECORD_BYTES[type_] + len(target)
                if room_bytes < 0:
                    return
                message.add_ar(_record(target, type_, _RDATA[type_](address), TTL_S))


def _authority(domain: str) -> Any:
    times = (1, 7200, 1800, 86400, NEGATIVE_TTL_S)
    soa = dnslib.SOA(f"ns.dns.{domain}", f"hostmaster.{domain}", times)
    return _record(domain, "SOA", soa, NEGATIVE_TTL_S)


def _add_edns(query: Any, message: Any) -> None:
    if _edns_of(query) is not None:
        message.add_ar(dnslib.EDNS0(udp_len=UDP_SIZE_BYTES_MAX))


def _edns_of(query: Any) -> Any | None:
    return next((record for record in query.ar if record.rtype == dnslib.QTYPE.OPT), None)


def udp_limit(query: Any) -> int:
    """Return the largest datagram size that both the client and this server accept."""
    option = _edns_of(query)
    asked = int(option.rclass) if option is not None else PLAIN_UDP_SIZE_BYTES_MAX
    return min(UDP_SIZE_BYTES_MAX, max(PLAIN_UDP_SIZE_BYTES_MAX, asked))


def pack_for_udp(message: Any, limit: int) -> bytes:
    """Encode a reply. If it is too large, send it truncated so that the client uses TCP."""
    data = bytes(message.pack())
    if len(data) <= limit:
        return data
    return bytes(message.truncate().pack())


def uncached_address(query: Any, address: str) -> Any:
    """Build a response to an A or AAAA query, with a TTL of 0."""
    message, type_ = query.reply(ra=1, aa=1), type_of(query)
    message.add_answer(_record(query.q.qname, type_, _RDATA[type_](address), 0))
    return message


def failure(query: Any, code: int) -> Any:
    message = query.reply(ra=1, aa=0)
    message.header.rcode = code
    return message
