"""The reports through which nodes notify controllers of objects that they cannot program.

All nodes share one ConfigMap per component, with one report per rejected object. The first node
that rejects an object holds its report, so the number of writes does not depend on the number of
nodes. A holder that no longer rejects the object releases the report, and another node may take it
over. Any node can delete a report that was released or that its holder has stopped renewing.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache

import orjson

from cluster.machinery import meta
from cluster.machinery.meta import Object

NAMESPACE = "kube-system"
SERVICES, INGRESSES = "raykube-rejected-services", "raykube-rejected-ingresses"
"""The names of the ConfigMaps. The second one also covers Gateways and HTTPRoutes."""
RENEW_S, EXPIRE_S = 30.0, 90.0
HANDOVER_S = 4.0
"""How long a released report stays, so that the status does not flap when the holder changes."""
NAMESPACE_BYTES_MAX, BYTES_MAX = 32 * 1024, 512 * 1024
_MESSAGE_MAX, _SECRETS_MAX = 600, 64


@dataclass(frozen=True)
class Report:
    kind: str
    key: str
    reason: str
    message: str
    secrets: tuple[str, ...] = ()
    """If only certificates are rejected: the keys of their Secrets."""
    holder: str = ""
    """The name of the node; empty once it has released the report."""
    renewals: int = 0

    @classmethod
    def of(cls, obj: Object, reason: str, message: str, secrets: Iterable[str] = ()) -> Report:
        rejected = tuple(sorted(secrets))[:_SECRETS_MAX]
        return cls(obj["kind"], meta.key(obj), reason, message[:_MESSAGE_MAX], rejected)


Reports = Mapping[str, Report]
"""By the UID of the rejected object."""


def encode(report: Report) -> str:
    return orjson.dumps(report).decode()


@lru_cache(maxsize=4096)
def _decode(text: str) -> Report | None:
    try:
        fields = orjson.loads(text)
        report = Report(**fields | {"secrets": tuple(fields["secrets"])})
    except (ValueError, TypeError, KeyError):
        return None
    texts = (report.kind, report.key, report.reason, report.message, report.holder, *report.secrets)
    is_valid = all(isinstance(each, str) for each in texts) and isinstance(report.renewals, int)
    return report if is_valid else None


def read(config_map: Object | None) -> dict[str, Report]:
    """Return the reports in the ConfigMap. Entries in any other format are ignored."""
    data = (config_map or {}).get("data") or {}
    return {uid: report for uid, text in data.items() if (report := _decode(text))}


def about(config_map: Object | None, obj: Object) -> Report | None:
    """Return the report about this object, if there is one."""
    text = ((config_map or {}).get("data") or {}).get(obj["metadata"].get("uid"))
    return _decode(text) if text else None


def changes(
    stored: Reports, unchanged_s: Mapping[str, float], node: str, own: Reports
) -> dict[str, Report | None]:
    """Return the reports that this node should write. A value of None deletes a report.

    `own` holds the objects that this node rejects. `unchanged_s` is how long the node has seen each
    stored report unchanged, so the result does not depend on the clocks of other nodes.
    """
    is_due = any(unchanged_s[uid] >= RENEW_S for uid in stored if stored[uid].holder == node)
    found: dict[str, Report | None] = {}
    for uid, report in stored.items():
        is_expired = unchanged_s[uid] >= (EXPIRE_S if report.holder else HANDOVER_S)
        is_held = report.holder == node
        if uid in own and (is_held or is_expired or not report.holder):
            renewals = report.renewals + (is_held and is_due)
            if (desired := replace(own[uid], holder=node, renewals=renewals)) != report:
                found[uid] = desired
        elif is_held:
            found[uid] = replace(report, holder="")
        elif is_expired:
            found[uid] = None
    new = {uid: replace(report, holder=node) for uid, report in own.items() if uid not in stored}
    return found | _that_fit(new, stored.values())


def _that_fit(new: Reports, stored: Iterable[Report]) -> dict[str, Report]:
    """Return the new reports that fit within the size limits.

    Each namespace has its own limit, so that one tenant cannot displace the reports of other
    tenants.
    """
    if not new:
        return {}
    used, fitting = Counter[str](), {}
    for report in stored:
        used[meta.split_key(report.key)[0]] += len(orjson.dumps(report))
    total = used.total()
    for uid, report in new.items():
        namespace, size = meta.split_key(report.key)[0], len(orjson.dumps(report))
        if used[namespace] + size <= NAMESPACE_BYTES_MAX and total + size <= BYTES_MAX:
            used[namespace] += size
            total += size
            fitting[uid] = report
    return fitting
