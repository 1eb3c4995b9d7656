"""Repairs the allocation records (claims) of Services' cluster IPs and node ports.

Missing claims are restored and orphaned claims are released. Claims and Services are written in one
transaction, so repairs are needed only if an IPAddress was deleted or the store was modified
directly. As in upstream's repair loops, a value that two Services hold is reported but not
repaired.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import dataclass, field

from actors.seams import Seams
from cluster.machinery import keys, resources
from cluster.machinery.builtin.service import IP_CLAIMS, PORT_CLAIMS, ServiceStrategy
from cluster.storage import claims, encoding
from cluster.storage.generated_names import new_uid
from raftstore.types import Compare, Delete, KeyValue, Put, Range, RangeResult, Store

log = logging.getLogger(__name__)

INTERVAL_S = 180.0
SERVICES = keys.prefix(resources.find("services"))


@dataclass
class Plan:
    """The repairs to make.

    `missing` maps a claim to the Service that should have it. `stray` lists claims without a
    holder. `twice` maps a claim to the Services that all hold it.
    """

    missing: dict[str, KeyValue] = field(default_factory=dict)
    stray: list[KeyValue] = field(default_factory=list)
    twice: dict[str, list[str]] = field(default_factory=dict)


def plan(services: list[KeyValue], held: Mapping[str, KeyValue]) -> Plan:
    """Compute the necessary repairs from a consistent snapshot of Services and claims."""
    found, strategy = Plan(), ServiceStrategy()
    holders: dict[str, KeyValue] = {}
    for kv in services:
        for claim in strategy.claims(encoding.decode(kv.value)):
            if claim in holders:
                both = [holders[claim].key.decode(), kv.key.decode()]
                found.twice[claim] = both
            holders[claim] = kv
    for claim, service in holders.items():
        if claim not in held:
            found.missing[claim] = service
        elif not _says(held[claim], claim, service.key.decode()) and claim not in found.twice:
            found.stray.append(held[claim])
            found.missing[claim] = service
    found.stray += [kv for claim, kv in held.items() if claim not in holders and _ours(kv)]
    return found


def _ours(kv: KeyValue) -> bool:
    """Return whether the API server manages this claim. Users can also create IPAddresses."""
    if not kv.key.startswith(IP_CLAIMS.encode()):
        return True
    labels = encoding.decode(kv.value)["metadata"].get("labels") or {}
    return bool(labels.get(claims.MANAGED_BY) == claims.MANAGER)


def _says(kv: KeyValue, claim: str, holder: str) -> bool:
    if not claim.startswith(IP_CLAIMS):
        return kv.value.decode() == holder
    parent = encoding.decode(kv.value)["spec"].get("parentRef") or {}
    return holder == f"{SERVICES}{parent.get('namespace')}/{parent.get('name')}"


class ClaimRepair:
    """A loop that repairs IP and port claims. Several API servers can run it concurrently."""

    def __init__(self, store: Store, seams: Seams, interval_s: float = INTERVAL_S) -> None:
        self._store, self._seams, self._interval_s = store, seams, interval_s

    async def run(self) -> None:
        while True:
            await self._seams.clock.sleep(self._interval_s)
            try:
                await self.repair()
            except Exception as error:
                log.warning("cannot check the claims of Services: %s", error)

    async def repair(self) -> Plan:
        """Check and repair the claims once."""
        prefixes = (SERVICES, IP_CLAIMS, PORT_CLAIMS)
        view = await self._store.txn(
            [], [Range(prefix.encode(), keys.prefix_end(prefix)) for prefix in prefixes]
        )
        services, *held = (r.kvs for r in view.responses if isinstance(r, RangeResult))
        found = plan(list(services), {kv.key.decode(): kv for kvs in held for kv in kvs})
        for claim, both in found.twice.items():
            log.error("%s is held by %s", claim, " and ".join(both))
        for kv in found.stray:
            log.warning("%s belongs to no Service; releasing it", kv.key.decode())
            await self._store.txn([Compare(kv.key, "mod", "=", kv.mod_revision)], [Delete(kv.key)])
        for claim, service in found.missing.items():
            await self._claim(claim, service)
        return found

    async def _claim(self, claim: str, service: KeyValue) -> None:
        holder = service.key.decode()
        log.warning("%s has no claim on %s; restoring it", holder, claim)
        uid = new_uid(self._seams)
        data = claims.content(claim, holder, uid, self._seams.clock.wall())
        compares = [
            Compare(claim.encode(), "create", "=", 0),
            Compare(service.key, "mod", "=", service.mod_revision),
        ]
        await self._store.txn(compares, [Put(claim.encode(), data)])
