"""The annotation with which a Ray task or actor lends its resources to a pod.

Ray has already allocated these resources, so a node's `allocatable` excludes them. The scheduler
and the kubelet therefore subtract them from the pod's requests. Quotas, cgroups and eviction use
the whole requests. Admission restricts the annotation to administrators.
"""

from __future__ import annotations

import functools
import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass

from cluster.machinery import lifetimes
from cluster.machinery.meta import Object

ANNOTATION = "raykube.dev/ray-loan"
HOST_LABEL = "raykube.dev/ray-host"
"""The Ray node ID of a node's host. Only nodes that accept loans have this label."""
_CHARACTERS_MAX = 8192


@dataclass(frozen=True)
class Loan:
    lender: str
    """The identity of a Ray task or actor."""
    amounts: Mapping[str, int]
    """Amounts by the pod's resource names: CPU in millicores, others in bytes or units."""
    gpus: tuple[str, ...] = ()
    """The IDs of the lent GPUs."""
    outlives_lender: bool = False

    def encode(self) -> str:
        return json.dumps(asdict(self))


def annotation(pod: Object) -> str:
    annotations = (pod.get("metadata") or {}).get("annotations") or {}
    return str(annotations.get(ANNOTATION, ""))


def of(pod: Object) -> Loan | None:
    text = annotation(pod)
    return decode(text) if 0 < len(text) <= _CHARACTERS_MAX else None


@functools.lru_cache(maxsize=1024)
def decode(text: str) -> Loan | None:
    """Parse an annotation. An invalid annotation lends nothing."""
    try:
        fields = json.loads(text)
    except (ValueError, RecursionError):
        return None
    match fields:
        case {"lender": str(lender), "amounts": dict(amounts), "gpus": list(gpus)} if (
            lifetimes.is_task_or_actor(lender)
            and all(isinstance(amount, int) and amount >= 0 for amount in amounts.values())
            and all(isinstance(device, str) for device in gpus)
        ):
            return Loan(lender, amounts, tuple(gpus), bool(fields.get("outlives_lender")))
    return None


def uncovered(pod: Object, requests: dict[str, int]) -> dict[str, int]:
    """Return the part of a pod's requests that its node must provide."""
    loan = of(pod)
    if loan is None:
        return requests
    remainders = {name: amount - loan.amounts.get(name, 0) for name, amount in requests.items()}
    return {name: amount for name, amount in remainders.items() if amount > 0}
